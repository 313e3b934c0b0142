{{- $name := include "millrace.name" . }}
{{- include "millrace.checkStorage" . }}
{{- /* `helm upgrade --reuse-values` omits the values that an earlier chart did not have. */}}
{{- $rackLabel := (.Values.rack).nodeLabel }}
{{- $maintenance := ne (toString (.Values.maintenance).enabled) "false" }}
{{- $waitSeconds := .Values.maintenance | default dict | dig "waitSeconds" 120 | int }}
{{- $scheme := eq (get .Values.config "millrace.http.tls" | toString) "true" | ternary "HTTPS" "HTTP" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "millrace.labels" . | nindent 4 }}
  annotations:
    millrace/replicas: {{ int .Values.replicas | quote }}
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
      {{- with include "millrace.serviceAccount" . }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      {{- include "millrace.podSettings" . | nindent 6 }}
      # A stopping node transfers its leaderships and flushes its partitions, after the preStop hook.
      terminationGracePeriodSeconds: {{ $maintenance | ternary (add 240 $waitSeconds) 180 }}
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
      {{- if .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
      {{- else if $rackLabel }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ $rackLabel | quote }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "millrace.selector" . | nindent 14 }}
      {{- end }}
      {{- if $rackLabel }}
      initContainers:
        - name: rack
          {{- include "millrace.containerSettings" . | nindent 10 }}
          command: [sh, -eu, /etc/millrace/config/rack, $(NODE_NAME), {{ $rackLabel | quote }}]
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
          terminationMessagePolicy: FallbackToLogsOnError
          # Those of the node, so that the pod keeps its total and its quality of service.
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          # Only this container has the account's token.
          volumeMounts:
            - {name: config, mountPath: /etc/millrace/config, readOnly: true}
            - {name: account, mountPath: /etc/millrace/account, readOnly: true}
            - {name: rack, mountPath: /etc/millrace/rack}
      {{- end }}
      containers:
        - name: millrace
          {{- include "millrace.containerSettings" . | nindent 10 }}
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
            {{- if $rackLabel }}
            # Not in the ConfigMap, which pods of the previous revision read too. They lack this file.
            - name: KAFKA_BROKER_RACK
              value: ${directory:/etc/millrace/rack:name}
            {{- end }}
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
            {{- with include "millrace.gatewayPort" . }}
            - {name: gateway, containerPort: {{ . }}}
            {{- end }}
            {{- range .Values.extraPorts }}
            - {name: {{ .name | quote }}, containerPort: {{ .port }}}
            {{- end }}
          {{- if $maintenance }}
          lifecycle:
            preStop:
              exec:
                command: [sh, /etc/millrace/config/maintenance, enter, {{ quote $waitSeconds }}]
          {{- end }}
          # Ends the maintenance that the previous pod began, so it stays when that is turned off.
          # A postStart hook would delay the pod's DNS name, without which the node cannot join.
          startupProbe:
            exec:
              command: [sh, /etc/millrace/config/maintenance, leave]
            periodSeconds: 2
            timeoutSeconds: 120
            # Catching up has no time limit.
            failureThreshold: 1000000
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
          volumeMounts:
            - {name: data, mountPath: /var/lib/millrace}
            - {name: config, mountPath: /etc/millrace/config, readOnly: true}
            {{- if $rackLabel }}
            - {name: rack, mountPath: /etc/millrace/rack, readOnly: true}
            {{- end }}
            {{- include "millrace.secretMounts" . | indent 12 }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        {{- if $rackLabel }}
        - name: rack
          emptyDir: {}
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
        {{- include "millrace.secretVolumes" . | indent 8 }}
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
