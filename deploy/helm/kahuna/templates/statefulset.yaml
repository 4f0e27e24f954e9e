{{- $auth := required "auth.existingSecret is required: create a Secret with the keys password and cluster-secret, and set its name" .Values.auth.existingSecret }}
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
  "requirepass-file" "/secrets/auth/password" }}
{{- if .Values.tls.peerSecret }}
{{- $settings = merge $settings (dict
  "peer-tls-cert-file" "/secrets/peer-tls/tls.crt"
  "peer-tls-key-file" "/secrets/peer-tls/tls.key"
  "peer-tls-ca-file" "/secrets/peer-tls/ca.crt") }}
{{- else }}
{{- $settings = set $settings "cluster-secret-file" "/secrets/auth/cluster-secret" }}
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
{{- $secrets := dict "auth" $auth "client-tls" .Values.tls.clientSecret "peer-tls" .Values.tls.peerSecret }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "kahuna.fullname" . }}
  labels:
    {{- include "kahuna.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "kahuna.fullname" . }}-peers
  replicas: {{ .Values.replicas }}
  # No pod is ready without the others, so they must start together.
  podManagementPolicy: Parallel
  # A restarted node gets time to catch up before the next one stops.
  minReadySeconds: 15
  selector:
    matchLabels:
      {{- include "kahuna.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kahuna.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "affinity" }}
      {{- with get $.Values $field }}
      {{ $field }}:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      {{- if not .Values.affinity }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "kahuna.selector" . | nindent 20 }}
      {{- end }}
      containers:
        - name: kahuna
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [server]
          # The settings are variables, so that the readiness probe reads them too.
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            {{- range $key, $value := $settings }}
            - name: KAHUNA_{{ $key | upper | replace "-" "_" }}
              value: {{ $value | quote }}
            {{- end }}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: redis-cluster, containerPort: 6380}
            - {name: peer, containerPort: 6381}
            - {name: admin, containerPort: 6382}
          readinessProbe:
            exec:
              command: [/kahuna, ping, --ready]
            periodSeconds: 5
            timeoutSeconds: 3
          # Liveness must not depend on a quorum, or an outage would restart the surviving nodes.
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- range $name, $secret := $secrets }}
            {{- if $secret }}
            - {name: {{ $name }}, mountPath: /secrets/{{ $name }}, readOnly: true}
            {{- end }}
            {{- end }}
      volumes:
        {{- range $name, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $name }}
          secret: {secretName: {{ $secret | quote }}, defaultMode: 288} # 0440
        {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
