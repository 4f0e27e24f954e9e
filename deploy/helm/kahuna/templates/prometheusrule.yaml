{{- $rule := .Values.prometheusRule | default dict }}
{{- if $rule.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "kahuna.fullname" . }}
  {{- include "kahuna.metadata" (list . $rule.labels nil) | nindent 2 }}
spec:
  {{- /* Helm reads only the chart's own files, so go generate copies deploy/monitoring/alerts.yml. */}}
  {{- .Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
