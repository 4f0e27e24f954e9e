apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "kahuna.fullname" . }}
  {{- include "kahuna.metadata" (list . nil nil) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "kahuna.selector" . | nindent 6 }}
