{{- $service := .Values.service | default dict }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kahuna.fullname" . }}
  {{- include "kahuna.metadata" (list . $service.labels $service.annotations) | nindent 2 }}
spec:
  type: {{ $service.type | default "ClusterIP" }}
  {{- range $field := list "loadBalancerClass" "loadBalancerSourceRanges" "externalTrafficPolicy" }}
  {{- with get $service $field }}
  {{- dict $field . | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "kahuna.selector" . | nindent 4 }}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: redis-cluster, port: 6380, targetPort: redis-cluster}
    {{- with include "kahuna.sentinelPort" . }}
    - {name: sentinel, port: {{ . }}, targetPort: sentinel}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kahuna.fullname" . }}-peers
  {{- include "kahuna.metadata" (list . nil nil) | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "kahuna.selector" . | nindent 4 }}
  ports:
    - {name: peer, port: 6381, targetPort: peer}
    - {name: admin, port: 6382, targetPort: admin}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kahuna.fullname" . }}-console
  {{- include "kahuna.metadata" (list . (dict "app.kubernetes.io/component" "console") nil) | nindent 2 }}
spec:
  # The console and the metrics must work during an outage, when no pod is ready.
  publishNotReadyAddresses: true
  # A login is valid on one node.
  sessionAffinity: ClientIP
  selector:
    {{- include "kahuna.selector" . | nindent 4 }}
  ports:
    - {name: admin, port: 6382, targetPort: admin}
