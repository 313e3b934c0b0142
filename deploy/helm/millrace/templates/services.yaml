{{- $name := include "millrace.name" . -}}
# The bootstrap address for clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "millrace.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "millrace.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- range .Values.extraPorts }}
    - {name: {{ .name | quote }}, port: {{ .port }}, targetPort: {{ .name | quote }}}
    {{- end }}
---
# Gives each pod a DNS name. A node becomes ready only after its peers have reached it.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "millrace.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "millrace.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: peers, port: 9093, targetPort: peers}
    - {name: metrics, port: 9644, targetPort: metrics}
{{- if include "millrace.gatewayPort" . }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-gateway
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "millrace.labels" . | nindent 4 }}
  annotations:
    {{- .Values.gateway.annotations | default dict | toYaml | nindent 4 }}
spec:
  type: {{ .Values.gateway.serviceType | default "ClusterIP" }}
  sessionAffinity: {{ .Values.gateway.sessionAffinity | default "None" }}
  selector:
    {{- include "millrace.selector" . | nindent 4 }}
  ports:
    - {name: gateway, port: {{ include "millrace.gatewayPort" . }}, targetPort: gateway}
{{- end }}
{{- range $ordinal, $address := .Values.external.addresses }}
{{- $port := splitList ":" $address | last | int }}
---
# A node that is catching up may already lead partitions, so clients must reach it.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $ordinal }}-external
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "millrace.labels" $ | nindent 4 }}
  {{- with $.Values.external.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $.Values.external.serviceType }}
  publishNotReadyAddresses: true
  selector:
    {{- include "millrace.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $ordinal }}
  ports:
    - name: external
      port: {{ $port }}
      targetPort: external
      {{- if eq $.Values.external.serviceType "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
{{- end }}
