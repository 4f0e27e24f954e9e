{{- define "kahuna.podSecurityContext" -}}
{{- if hasKey .Values "podSecurityContext" -}}
{{ include "kahuna.withoutNulls" .Values.podSecurityContext }}
{{- else -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
fsGroupChangePolicy: OnRootMismatch
seccompProfile: {type: RuntimeDefault}
{{- end -}}
{{- end -}}

{{/* A map as YAML, without the keys that the values have set to null. */}}
{{- define "kahuna.withoutNulls" -}}
{{- $kept := dict }}
{{- range $key, $value := . }}
{{- if not (kindIs "invalid" $value) }}
{{- $kept = set $kept $key $value }}
{{- end }}
{{- end }}
{{- toYaml $kept }}
{{- end -}}

{{/* The mode of mounted Secrets, which root owns: 0440 if they belong to fsGroup, and otherwise 0444. */}}
{{- define "kahuna.secretMode" -}}
{{ hasKey (include "kahuna.podSecurityContext" . | fromYaml) "fsGroup" | ternary 288 292 }}
{{- end -}}

{{/* The fields of a pod's spec that the nodes and the Jobs share. */}}
{{- define "kahuna.pod" -}}
enableServiceLinks: false
securityContext:
  {{- include "kahuna.podSecurityContext" . | nindent 2 }}
{{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $field }}
{{ dict $field . | toYaml }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The fields of a container that they share. It takes the root context and a tag that overrides image.tag. */}}
{{- define "kahuna.container" -}}
{{- $root := first . -}}
image: "{{ $root.Values.image.repository }}:{{ last . | default $root.Values.image.tag | default $root.Chart.AppVersion }}"
imagePullPolicy: {{ $root.Values.image.pullPolicy }}
securityContext:
  {{- if hasKey $root.Values "securityContext" }}
  {{- include "kahuna.withoutNulls" $root.Values.securityContext | nindent 2 }}
  {{- else }}
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  {{- end }}
{{- end -}}

{{/* The pods of Jobs have another name, so that no Service or disruption budget selects them. */}}
{{- define "kahuna.jobLabels" -}}
app.kubernetes.io/name: {{ include "kahuna.name" . }}-job
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* The variables that follow POD_NAME. The settings are variables, so that the readiness probe reads them too. */}}
{{- define "kahuna.env" -}}
{{- with .Values.zones.label -}}
- name: POD_ZONE
  valueFrom:
    fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}
{{- end }}
{{- range $key, $value := include "kahuna.settings" . | fromYaml }}
- name: KAHUNA_{{ $key | upper | replace "-" "_" }}
  value: {{ $value | quote }}
{{- end }}
{{- range .Values.extraEnv }}
{{- if has .name (list "KAHUNA_ADMIN_LISTEN_TLS" "KAHUNA_TLS_AUTH_CLIENTS") }}
{{- fail (printf "extraEnv has %s, on which the probes depend: move it to settings" .name) }}
{{- end }}
{{ list . | toYaml }}
{{- end }}
{{- end -}}

{{- define "kahuna.secrets" -}}
auth: {{ required "auth.existingSecret is required: create a Secret with the keys password and cluster-secret, and set its name" .Values.auth.existingSecret | quote }}
{{- with .Values.tls.clientSecret }}
client-tls: {{ quote . }}
{{- end }}
{{- with .Values.tls.peerSecret }}
peer-tls: {{ quote . }}
{{- end }}
{{- end -}}

{{- define "kahuna.mounts" -}}
- {name: {{ .Values.persistence.name | quote }}, mountPath: /data}
{{- range $name, $_ := include "kahuna.secrets" . | fromYaml }}
- {name: {{ $name }}, mountPath: /secrets/{{ $name }}, readOnly: true}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "kahuna.volumes" -}}
{{- range $name, $secret := include "kahuna.secrets" . | fromYaml }}
- name: {{ $name }}
  secret: {secretName: {{ $secret | quote }}, defaultMode: {{ include "kahuna.secretMode" $ }}}
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "kahuna.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.persistence.storageClass }}
storageClassName: {{ . | quote }}
{{- end }}
resources:
  requests:
    storage: {{ .Values.persistence.size }}
{{- end -}}
