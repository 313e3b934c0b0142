{{- $name := include "millrace.name" . }}
{{- $secrets := dict "tls" .Values.tls.secretName "scram" .Values.scram.secretName }}
{{- $scheme := eq (get .Values.config "millrace.http.tls" | toString) "true" | ternary "HTTPS" "HTTP" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "millrace.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # No node is ready before the other voters run, so they must start together. Updates still replace
  # one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "millrace.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "millrace.selector" . | nindent 8 }}
      annotations:
        checksum/config: {{ include "millrace.properties" . | sha256sum | quote }}
        {{- with .Values.external.addresses }}
        checksum/external: {{ join "," . | sha256sum | quote }}
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A stopping node transfers its leaderships and flushes its partitions.
      terminationGracePeriodSeconds: 180
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          {{- toYaml .Values.seccompProfile | nindent 10 }}
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "millrace.selector" . | fromYaml)) }}
          {{- if eq .Values.antiAffinity "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            {{- list $term | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- dict "weight" 100 "podAffinityTerm" $term | list | toYaml | nindent 12 }}
          {{- end }}
      {{- $placement := pick .Values "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" }}
      {{- range $key, $value := set $placement "imagePullSecrets" .Values.image.pullSecrets }}
      {{- if $value }}
      {{- dict $key $value | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      containers:
        - name: millrace
          {{- $repository := required "set image.repository to where you have pushed the image" .Values.image.repository }}
          image: "{{ $repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [start, --env, --config, /etc/millrace/config/server.properties]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            {{- $host := printf "$(POD_NAME).%s" (include "millrace.podDomain" .) }}
            - name: KAFKA_ADVERTISED_LISTENERS
              value: CLIENT://{{ $host }}:9092,CONTROLLER://{{ $host }}:9093
                {{- if .Values.external.addresses }},EXTERNAL://${file:/etc/millrace/config/external.properties:$(KAFKA_NODE_ID)}{{ end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: peers, containerPort: 9093}
            - {name: metrics, containerPort: 9644}
            {{- if .Values.external.addresses }}
            - {name: external, containerPort: 9094}
            {{- end }}
            {{- range .Values.extraPorts }}
            - {name: {{ .name | quote }}, containerPort: {{ .port }}}
            {{- end }}
          # /health responds from the start of the process, so a long recovery is never interrupted.
          livenessProbe:
            httpGet: {path: /health, port: metrics, scheme: {{ $scheme }}}
            initialDelaySeconds: 10
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # /ready responds 200 only when every replica of the node is in sync.
          readinessProbe:
            httpGet: {path: /ready, port: metrics, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/millrace}
            - {name: config, mountPath: /etc/millrace/config, readOnly: true}
            {{- range $volume, $secret := $secrets }}
            {{- if $secret }}
            - {name: {{ $volume }}, mountPath: /etc/millrace/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $volume }}
          secret:
            secretName: {{ $secret | quote }}
            defaultMode: 288 # 0440
        {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
