{{/* Short enough for the suffixes of the Services and of the StatefulSet's revision label. */}}
{{- define "millrace.name" -}}
{{- contains "millrace" .Release.Name | ternary .Release.Name (printf "%s-millrace" .Release.Name) | trunc 48 | trimSuffix "-" -}}
{{- end }}

{{/* A pod's DNS name is its own name followed by this. */}}
{{- define "millrace.podDomain" -}}
{{ include "millrace.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "millrace.selector" -}}
app.kubernetes.io/name: millrace
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "millrace.labels" -}}
{{ include "millrace.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The security protocol of all listeners. */}}
{{- define "millrace.protocol" -}}
{{ if .Values.scram.secretName }}SASL_{{ end }}{{ if .Values.tls.secretName }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* Empty for the namespace's default account. */}}
{{- define "millrace.serviceAccount" -}}
{{- $account := .Values.serviceAccount | default dict }}
{{- $account.name | default (empty $account.create | ternary "" (include "millrace.name" .)) }}
{{- end }}

{{/* Empty without a gateway. `--reuse-values` brings no defaults for values that a release lacks. */}}
{{- define "millrace.gatewayPort" -}}
{{ if (.Values.gateway).enabled }}{{ .Values.gateway.port | default 8082 }}{{ end }}
{{- end }}
