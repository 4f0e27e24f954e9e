{{- define "kahuna.rolloutSpec" -}}
{{- $name := include "kahuna.fullname" . -}}
activeDeadlineSeconds: {{ .Values.rollout.activeDeadlineSeconds | default 3600 | int }}
# A revert renders the name of an earlier Job, which must be gone by then in order to run again.
ttlSecondsAfterFinished: 20
template:
  metadata:
    labels:
      {{- merge (include "kahuna.jobLabels" . | fromYaml) (.Values.rollout.podLabels | default dict) (.Values.commonLabels | default dict) | toYaml | nindent 6 }}
    {{- with .Values.rollout.podAnnotations }}
    annotations:
      {{- toYaml . | nindent 6 }}
    {{- end }}
  spec:
    {{- include "kahuna.pod" . | nindent 4 }}
    serviceAccountName: {{ $name }}-rollout
    restartPolicy: Never
    containers:
      - name: rollout
        {{- include "kahuna.container" (list . .Values.rollout.imageTag) | nindent 8 }}
        args:
          - rollout
          - {{ $name }}
          {{- if .Values.tls.clientSecret }}
          - --tls-cert=/secrets/client-tls/tls.crt
          - --tls-key=/secrets/client-tls/tls.key
          {{- end }}
        resources:
          {{- with .Values.rollout.resources }}
          {{- toYaml . | nindent 10 }}
          {{- else }}
          requests: {cpu: 10m, memory: 64Mi}
          limits: {memory: 64Mi}
          {{- end }}
    {{- with .Values.tls.clientSecret }}
        volumeMounts:
          - {name: client-tls, mountPath: /secrets/client-tls, readOnly: true}
    volumes:
      - name: client-tls
        secret: {secretName: {{ quote . }}, defaultMode: {{ include "kahuna.secretMode" $ }}}
    {{- end }}
{{- end -}}

{{- if and (eq ((.Values.updateStrategy).type | toString) "OnDelete") (not .Values.bootstrap.job) }}
{{- $name := include "kahuna.fullname" . }}
{{- $pods := list }}
{{- range until (int .Values.replicas) }}
{{- $pods = append $pods (printf "%s-%d" $name .) }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-rollout
  {{- include "kahuna.metadata" (list . nil nil) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-rollout
  {{- include "kahuna.metadata" (list . nil nil) | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ $name }}]}
  - {apiGroups: [""], resources: [pods], verbs: [get], resourceNames: {{ toJson $pods }}}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create], resourceNames: {{ toJson $pods }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-rollout
  {{- include "kahuna.metadata" (list . nil nil) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-rollout}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-rollout, namespace: {{ .Release.Namespace | quote }}}
---
{{- $spec := include "kahuna.rolloutSpec" . }}
{{- $hash := include (print .Template.BasePath "/statefulset.yaml") . | cat $spec | sha256sum | trunc 8 }}
{{- $hooks := dict
  "helm.sh/hook" "post-install,post-upgrade,post-rollback"
  "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded"
  "argocd.argoproj.io/hook" "Sync"
  "argocd.argoproj.io/hook-delete-policy" "BeforeHookCreation" }}
# Evicts the outdated pods one at a time, and only while all other nodes are up and caught up. A Job
# runs only once, so each change of the StatefulSet yields a new name.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name | trunc 46 | trimSuffix "-" }}-rollout-{{ $hash }}
  {{- include "kahuna.metadata" (list . nil $hooks) | nindent 2 }}
spec:
  {{- $spec | nindent 2 }}
{{- end }}
