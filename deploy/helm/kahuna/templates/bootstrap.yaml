{{- $name := include "kahuna.fullname" . }}
{{- $job := .Values.bootstrap.job }}
{{- $prefix := printf "%s-%s-" .Values.persistence.name $name }}
{{- if not $job }}
{{- /* Nodes that start on the empty claim of a failed Job would create an empty cluster. */}}
{{- with lookup "batch/v1" "Job" .Release.Namespace (printf "%s-bootstrap" $name) }}
{{- if and $.Release.IsUpgrade (not (dig "status" "succeeded" 0 .)) }}
{{- fail (printf "the Job %s-bootstrap has not succeeded: wait for it, or read its log and install the release again" $name) }}
{{- end }}
{{- end }}
{{- else }}
{{- if .Release.IsUpgrade }}
{{- fail "bootstrap.job is only for helm install: set it to \"\" to start the nodes" }}
{{- end }}
{{- if and (eq $job "restore") (not .Values.bootstrap.args) }}
{{- fail "bootstrap.args is empty: name the backups to restore" }}
{{- end }}
{{- if and (eq $job "recover") (not .Values.bootstrap.claims) }}
{{- fail "bootstrap.claims is empty: name the surviving claims" }}
{{- end }}
{{- if not (contains "--sequence-skip" (join " " .Values.bootstrap.args)) }}
{{- fail "bootstrap.args lacks --sequence-skip=N: see docs/operations/backup.md for the number" }}
{{- end }}
{{- /* A node that starts on an old claim would revive the old cluster. */}}
{{- range $i := until (int .Values.replicas) }}
{{- $claim := printf "%s%d" $prefix $i }}
{{- if or (has $claim $.Values.bootstrap.claims) (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim) }}
{{- fail (printf "the claim %s exists, but the new cluster needs new claims: set another persistence.name" $claim) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $prefix }}0
  # The first pod takes the claim over.
  {{- include "kahuna.metadata" (list . nil (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
spec:
  {{- include "kahuna.claim" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-bootstrap
  {{- include "kahuna.metadata" (list . nil nil) | nindent 2 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- merge (include "kahuna.jobLabels" . | fromYaml) .Values.podLabels (.Values.commonLabels | default dict) | toYaml | nindent 8 }}
    spec:
      {{- include "kahuna.pod" . | nindent 6 }}
      serviceAccountName: {{ include "kahuna.serviceAccount" . }}
      automountServiceAccountToken: false
      restartPolicy: Never
      {{- with .Values.affinity.nodeAffinity }}
      affinity:
        nodeAffinity:
          {{- toYaml . | nindent 10 }}
      {{- end }}
      containers:
        - name: {{ $job }}
          {{- include "kahuna.container" (list . "") | nindent 10 }}
          args:
            - {{ $job }}
            {{- if eq $job "recover" }}
            {{- range .Values.bootstrap.claims }}
            - /claims/{{ . }}
            {{- end }}
            {{- end }}
            {{- range .Values.bootstrap.args }}
            - {{ quote . }}
            {{- end }}
          env:
            - {name: POD_NAME, value: {{ $name }}-0}
            {{- include "kahuna.env" . | trim | nindent 12 }}
          {{- with .Values.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            {{- include "kahuna.mounts" . | nindent 12 }}
            {{- range $i, $claim := .Values.bootstrap.claims }}
            - {name: claim-{{ $i }}, mountPath: /claims/{{ $claim }}, readOnly: true}
            {{- end }}
      volumes:
        - name: {{ .Values.persistence.name | quote }}
          persistentVolumeClaim: {claimName: {{ $prefix }}0}
        {{- include "kahuna.volumes" . | trim | nindent 8 }}
        {{- range $i, $claim := .Values.bootstrap.claims }}
        - name: claim-{{ $i }}
          persistentVolumeClaim: {claimName: {{ quote $claim }}}
        {{- end }}
{{- end }}
