apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "millrace.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "millrace.labels" . | nindent 4 }}
data:
  server.properties: |
    {{- include "millrace.properties" . | trim | nindent 4 }}
  {{- range list "admin" "maintenance" "scale-check" }}
  {{ . }}: |
    {{- include "millrace.script" (list $ .) | trim | nindent 4 }}
  {{- end }}
  {{- if (.Values.rack).nodeLabel }}
  rack: |
    {{- .Files.Get "scripts/rack.sh" | trim | nindent 4 }}
  {{- end }}
  {{- with .Values.external.addresses }}
  {{- if lt (len .) (int $.Values.replicas) }}
  {{- fail "external.addresses needs one address for each of the replicas" }}
  {{- end }}
  external.properties: |
    {{- range $ordinal, $address := . }}
    {{ $ordinal }}={{ $address }}
    {{- end }}
  {{- end }}
