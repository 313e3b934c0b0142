{{/* What the pods of the nodes and of the scale check have in common. */}}

{{- define "millrace.podSettings" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    {{- toYaml .Values.seccompProfile | nindent 4 }}
{{- $placement := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
{{- range $key, $value := set $placement "imagePullSecrets" .Values.image.pullSecrets }}
{{- if $value }}
{{- dict $key $value | toYaml | nindent 0 }}
{{- end }}
{{- end }}
{{- end }}

{{- define "millrace.containerSettings" -}}
{{- $repository := required "set image.repository to where you have pushed the image" .Values.image.repository -}}
image: "{{ $repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{- define "millrace.secretMounts" -}}
{{- range $volume, $secret := dict "tls" .Values.tls.secretName "scram" .Values.scram.secretName }}
{{- if $secret }}
- {name: {{ $volume }}, mountPath: /etc/millrace/{{ $volume }}, readOnly: true}
{{- end }}
{{- end }}
{{- end }}

{{- define "millrace.secretVolumes" -}}
{{- range $volume, $secret := dict "tls" .Values.tls.secretName "scram" .Values.scram.secretName }}
{{- if $secret }}
- name: {{ $volume }}
  secret:
    secretName: {{ $secret | quote }}
    defaultMode: 288 # 0440
{{- end }}
{{- end }}
{{- end }}

{{/* Takes the root context and a name. That file of scripts/, after what it needs to connect. */}}
{{- define "millrace.script" -}}
{{- $root := first . }}
{{- $addresses := list }}
{{- range until (int (min $root.Values.replicas $root.Values.voters)) }}
{{- $addresses = append $addresses (printf "%s-%d.%s:9092" (include "millrace.name" $root) . (include "millrace.podDomain" $root)) }}
{{- end -}}
set -eu
export MILLRACE_BOOTSTRAP="${MILLRACE_BOOTSTRAP:-{{ join "," $addresses }}}"
{{- with $root.Values.tls }}
{{- if and .secretName .combinedPemKey }}
client_certificate={{ printf "/etc/millrace/tls/%s" .combinedPemKey | squote }}
{{- else if .secretName }}
client_certificate=/etc/millrace/tls/tls.crt client_key=/etc/millrace/tls/tls.key
{{- end }}
{{- end }}
{{ $root.Files.Get "scripts/cluster.sh" }}
{{ $root.Files.Get (printf "scripts/%s.sh" (last .)) }}
{{- end }}
