{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "kahuna.serviceAccount" . }}
  {{- include "kahuna.metadata" (list . nil .Values.serviceAccount.annotations) | nindent 2 }}
{{- end }}
