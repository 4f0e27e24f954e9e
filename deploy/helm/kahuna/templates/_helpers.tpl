{{/* A StatefulSet's name has at most 52 characters. */}}
{{- define "kahuna.fullname" -}}
{{- if contains "kahuna" .Release.Name -}}
{{ .Release.Name | trunc 52 | trimSuffix "-" }}
{{- else -}}
{{ .Release.Name | trunc 45 | trimSuffix "-" }}-kahuna
{{- end -}}
{{- end -}}

{{- define "kahuna.selector" -}}
app.kubernetes.io/name: kahuna
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "kahuna.labels" -}}
{{ include "kahuna.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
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
