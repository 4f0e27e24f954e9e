{{- $name := include "kahuna.fullname" . }}
{{- $pods := list }}
{{- range until (int .Values.replicas) }}
{{- $pods = append $pods (printf "%s-%d" $name .) }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-rollout
  labels:
    {{- include "kahuna.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-rollout
  labels:
    {{- include "kahuna.labels" . | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ $name }}]}
  - {apiGroups: [""], resources: [pods], verbs: [get], resourceNames: {{ toJson $pods }}}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create], resourceNames: {{ toJson $pods }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-rollout
  labels:
    {{- include "kahuna.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-rollout}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-rollout, namespace: {{ .Release.Namespace | quote }}}
---
# Evicts the outdated pods one at a time, and only while all other nodes are up and caught up.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-rollout
  labels:
    {{- include "kahuna.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "kahuna.jobLabels" . | nindent 8 }}
    spec:
      {{- include "kahuna.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}-rollout
      restartPolicy: Never
      containers:
        - name: rollout
          {{- include "kahuna.container" (list . .Values.rollout.imageTag) | nindent 10 }}
          args:
            - rollout
            - {{ $name }}
            {{- if .Values.tls.clientSecret }}
            - --tls-cert=/secrets/client-tls/tls.crt
            - --tls-key=/secrets/client-tls/tls.key
            {{- end }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 64Mi}
      {{- with .Values.tls.clientSecret }}
          volumeMounts:
            - {name: client-tls, mountPath: /secrets/client-tls, readOnly: true}
      volumes:
        - name: client-tls
          secret: {secretName: {{ quote . }}, defaultMode: 288} # 0440
      {{- end }}
