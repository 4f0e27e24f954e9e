{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "kahuna.fullname" . }}
  {{- include "kahuna.metadata" (list . .Values.serviceMonitor.labels nil) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "kahuna.selector" . | nindent 6 }}
      app.kubernetes.io/component: console
  endpoints:
    - port: admin
      interval: {{ .Values.serviceMonitor.interval }}
      {{- if include "kahuna.isOn" (list . "admin-listen-tls") }}
      scheme: https
      tlsConfig:
        {{- required "serviceMonitor.tlsConfig is required with admin-listen-tls: give the CA and the serverName" (.Values.serviceMonitor.tlsConfig | default nil) | toYaml | nindent 8 }}
      {{- end }}
      # The alert rules expect one job for each cluster, and a pod's name outlives its address.
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ .Release.Namespace }}/{{ include "kahuna.fullname" . }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
