{{- /*
Stops an upgrade that would delete the pod of a node with replicas or a vote. A rollback has no such
hook, because its failure would leave the release in pending-rollback, which blocks all upgrades.
*/}}
{{- if ne (toString (.Values.scaleCheck).enabled) "false" }}
{{- if include "millrace.isShrinking" . }}
{{- if lt (int .Values.replicas) (int .Values.voters) }}
{{- fail (printf "replicas cannot be lowered to %d while voters is %d; remove the other voters with `millrace cluster remove`, then lower both" (int .Values.replicas) (int .Values.voters)) }}
{{- end }}
{{- $name := include "millrace.name" . }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale-check
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "millrace.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      # Not the labels of the nodes, which the Services and the disruption budget select.
      labels:
        app.kubernetes.io/name: millrace-scale-check
        app.kubernetes.io/instance: {{ .Release.Name | quote }}
    spec:
      restartPolicy: Never
      {{- /* An account that this upgrade creates does not exist when the hook runs. */}}
      {{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "template" "spec" "serviceAccountName" "" }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      {{- include "millrace.podSettings" . | nindent 6 }}
      containers:
        - name: check
          {{- include "millrace.containerSettings" . | nindent 10 }}
          # Inline, because hooks run before the ConfigMap is updated.
          command:
            - sh
            - -c
            - {{ include "millrace.script" (list . "scale-check") | quote }}
            - scale-check
            - {{ int .Values.replicas | quote }}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {cpu: 1, memory: 512Mi}
          volumeMounts:
            {{- include "millrace.secretMounts" . | trim | default "[]" | nindent 12 }}
      volumes:
        {{- include "millrace.secretVolumes" . | trim | default "[]" | nindent 8 }}
{{- end }}
{{- end }}
