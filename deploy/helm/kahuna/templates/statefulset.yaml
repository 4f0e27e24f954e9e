apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "kahuna.fullname" . }}
  {{- include "kahuna.metadata" (list . nil nil) | nindent 2 }}
spec:
  serviceName: {{ include "kahuna.fullname" . }}-peers
  replicas: {{ if .Values.bootstrap.job }}0{{ else }}{{ .Values.replicas }}{{ end }}
  # No pod is ready without the others, so they must start together.
  podManagementPolicy: Parallel
  {{- with .Values.minReadySeconds }}
  minReadySeconds: {{ int . }}
  {{- end }}
  updateStrategy:
    {{- if eq ((.Values.updateStrategy).type | toString) "OnDelete" }}
    type: OnDelete # See rollout.yaml.
    rollingUpdate: null # removes the default from an existing StatefulSet, except in a server-side apply
    {{- else }}
    # The controller may delete a pod while another is down. shutdown-wait-ms then keeps its node running.
    type: RollingUpdate
    # Without this field, a pod that is deleted before its turn comes back with the old values.
    rollingUpdate:
      partition: {{ ((.Values.updateStrategy).rollingUpdate).partition | default 0 | int }}
    {{- end }}
  selector:
    matchLabels:
      {{- include "kahuna.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "kahuna.labels" . | fromYaml) .Values.podLabels (.Values.commonLabels | default dict) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "kahuna.pod" . | nindent 6 }}
      serviceAccountName: {{ include "kahuna.serviceAccount" . }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ include "kahuna.gracePeriod" . }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "kahuna.selector" . | nindent 20 }}
        {{- end }}
      {{- if .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
      {{- else if .Values.zones.label }}
      topologySpreadConstraints:
        - topologyKey: {{ .Values.zones.label }}
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.zones.whenUnsatisfiable }}
          labelSelector:
            matchLabels:
              {{- include "kahuna.selector" . | nindent 14 }}
      {{- end }}
      containers:
        - name: kahuna
          {{- include "kahuna.container" (list . "") | nindent 10 }}
          args: [server]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            {{- include "kahuna.env" . | trim | nindent 12 }}
          {{- with .Values.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: redis-cluster, containerPort: 6380}
            {{- with include "kahuna.sentinelPort" . }}
            - {name: sentinel, containerPort: {{ . }}}
            {{- end }}
            - {name: peer, containerPort: 6381}
            - {name: admin, containerPort: 6382}
          readinessProbe:
            exec:
              command: [/kahuna, ping, --ready]
            periodSeconds: 5
            timeoutSeconds: 3
          # Liveness must not depend on a quorum, or an outage would restart the surviving nodes.
          livenessProbe:
            {{- if not (include "kahuna.isOn" (list . "admin-listen-tls")) }}
            httpGet: {path: /livez, port: admin}
            {{- else if not (include "kahuna.isOn" (list . "tls-auth-clients")) }}
            httpGet: {path: /livez, port: admin, scheme: HTTPS}
            {{- else }}
            tcpSocket: {port: admin} # The kubelet has no client certificate.
            {{- end }}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          {{- with include "kahuna.preStopSeconds" . }}
          # Services and load balancers still send new connections to a pod that has just been deleted.
          lifecycle:
            preStop:
              sleep: {seconds: {{ . }}}
          {{- end }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            {{- include "kahuna.mounts" . | nindent 12 }}
      volumes:
        {{- include "kahuna.volumes" . | trim | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: {{ .Values.persistence.name | quote }}
      spec:
        {{- include "kahuna.claim" . | nindent 8 }}
