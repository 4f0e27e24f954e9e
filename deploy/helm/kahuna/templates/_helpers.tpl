{{/*
helm upgrade --reuse-values omits the defaults of values that the previous chart lacked. The templates
therefore accept the absence of each value that is newer than chart 1.2.0.
*/}}

{{- define "kahuna.name" -}}
{{ .Values.nameOverride | default "kahuna" }}
{{- end -}}

{{/* A StatefulSet's name has at most 52 characters. */}}
{{- define "kahuna.fullname" -}}
{{- $name := include "kahuna.name" . -}}
{{- if .Values.fullnameOverride -}}
{{ .Values.fullnameOverride }}
{{- else if contains $name .Release.Name -}}
{{ .Release.Name | trunc 52 | trimSuffix "-" }}
{{- else -}}
{{ .Release.Name | trunc (sub 51 (len $name) | int) | trimSuffix "-" }}-{{ $name }}
{{- end -}}
{{- end -}}

{{- define "kahuna.selector" -}}
app.kubernetes.io/name: {{ include "kahuna.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "kahuna.labels" -}}
{{ include "kahuna.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/*
The labels and annotations of an object. It takes the root context, and the object's own labels and
annotations, which may be nil. The chart's labels override those of the values.
*/}}
{{- define "kahuna.metadata" -}}
{{- $root := first . -}}
labels:
  {{- merge (include "kahuna.labels" $root | fromYaml) (index . 1 | default dict) ($root.Values.commonLabels | default dict) | toYaml | nindent 2 }}
{{- with merge (dict) (last . | default dict) ($root.Values.commonAnnotations | default dict) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "kahuna.gracePeriod" -}}
{{ .Values.terminationGracePeriodSeconds | default 300 | int }}
{{- end -}}

{{/*
The pause before a node gets SIGTERM, or nothing. It is part of the last 30 seconds of the grace period. The
image has no program that sleeps, and Kubernetes can do that itself from version 1.30.
*/}}
{{- define "kahuna.preStopSeconds" -}}
{{- $seconds := hasKey .Values "preStopSeconds" | ternary .Values.preStopSeconds 5 | int }}
{{- if and $seconds (ge (include "kahuna.gracePeriod" . | int) 30) (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) }}
{{- $seconds }}
{{- end }}
{{- end -}}

{{/* The DNS domain in which each pod has its name. */}}
{{- define "kahuna.domain" -}}
{{ include "kahuna.fullname" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/*
The list names every pod. The headless service's own name would omit stopped pods, and empty nodes
must wait for those, because they may hold data.
*/}}
{{- define "kahuna.join" -}}
{{- range $i := until (int .Values.replicas) -}}
{{ if $i }},{{ end }}{{ include "kahuna.fullname" $ }}-{{ $i }}.{{ include "kahuna.domain" $ }}:6381
{{- end -}}
{{- end -}}

{{/*
The server's settings as YAML. Each becomes an environment variable. The last 30 seconds of the grace
period are left for the shutdown itself.
*/}}
{{- define "kahuna.settings" -}}
{{- $settings := dict
  "data-dir" "/data"
  "listen" ":6379"
  "cluster-listen" ":6380"
  "peer-listen" ":6381"
  "admin-listen" ":6382"
  "node-name" "$(POD_NAME)"
  "advertise-host" (printf "$(POD_NAME).%s" (include "kahuna.domain" .))
  "join" (include "kahuna.join" .)
  "bootstrap-expect" .Values.replicas
  "ready-after-catch-up" true
  "shutdown-wait-ms" (printf "%ds" (sub (include "kahuna.gracePeriod" .) 30 | max 0))
  "requirepass-file" "/secrets/auth/password" }}
{{- if (.Values.sentinel | default dict).enabled }}
{{- $settings = set $settings "sentinel-listen" ":26379" }}
{{- end }}
{{- if .Values.zones.label }}
{{- $settings = set $settings "zone" "$(POD_ZONE)" }}
{{- end }}
{{- if .Values.tls.peerSecret }}
{{- $settings = merge $settings (dict
  "peer-tls-cert-file" "/secrets/peer-tls/tls.crt"
  "peer-tls-key-file" "/secrets/peer-tls/tls.key"
  "peer-tls-ca-file" "/secrets/peer-tls/ca.crt") }}
{{- else }}
{{- $settings = set $settings "cluster-secret-file" "/secrets/auth/cluster-secret" }}
{{- $settings = set $settings "cluster-secret-alternate-file" "/secrets/auth/cluster-secret-alternate" }}
{{- end }}
{{- if .Values.tls.clientSecret }}
{{- $settings = merge $settings (dict
  "listen-tls" true
  "cluster-listen-tls" true
  "tls-cert-file" "/secrets/client-tls/tls.crt"
  "tls-key-file" "/secrets/client-tls/tls.key") }}
{{- end }}
{{- range $key, $value := .Values.settings }}
{{- $settings = set $settings ($key | lower | replace "_" "-") $value }}
{{- end }}
{{- toYaml $settings }}
{{- end -}}

{{/* Takes the root context and the name of a setting. The result is empty unless the setting is true. */}}
{{- define "kahuna.isOn" -}}
{{- $value := get (include "kahuna.settings" (first .) | fromYaml) (last .) | toString | trim | lower }}
{{- if has $value (list "true" "t" "yes" "on" "1") }}true{{ end }}
{{- end -}}

{{/* The port of sentinel-listen, or nothing. */}}
{{- define "kahuna.sentinelPort" -}}
{{ get (include "kahuna.settings" . | fromYaml) "sentinel-listen" | default "" | toString | splitList ":" | last }}
{{- end -}}

{{- define "kahuna.serviceAccount" -}}
{{ .Values.serviceAccount.name | default (ternary (include "kahuna.fullname" .) "default" .Values.serviceAccount.create) }}
{{- end -}}
