{{- $policy := .Values.networkPolicy | default dict }}
{{- if $policy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "kahuna.fullname" . }}
  {{- include "kahuna.metadata" (list . nil nil) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "kahuna.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: peer}]
      from:
        - podSelector:
            matchLabels:
              {{- include "kahuna.selector" . | nindent 14 }}
    - ports: [{port: redis}, {port: redis-cluster}{{ if include "kahuna.sentinelPort" . }}, {port: sentinel}{{ end }}]
      {{- with $policy.clients }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    - ports: [{port: admin}]
      {{- with $policy.admins }}
      from:
        {{- toYaml . | nindent 8 }}
        # The rollout Job reads the nodes' metrics.
        - podSelector:
            matchLabels:
              {{- include "kahuna.jobLabels" $ | nindent 14 }}
      {{- end }}
{{- end }}
