apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "kahuna.fullname" . }}
  labels:
    {{- include "kahuna.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "kahuna.selector" . | nindent 6 }}
