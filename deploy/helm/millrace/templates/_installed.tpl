{{/*
Compares the values with what is installed. `lookup` finds nothing in `helm template`, so these
checks pass there.
*/}}

{{/*
Not empty if this upgrade drops a node. The annotation counts those whose pods `kubectl scale` has
already stopped. The StatefulSet is absent while volumes are grown.
*/}}
{{- define "millrace.isShrinking" -}}
{{- $name := include "millrace.name" . }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $released := dig "metadata" "annotations" "millrace/replicas" "0" . }}
{{- if gt (max .spec.replicas $released) (int $.Values.replicas) }}true{{ end }}
{{- else }}
{{- if .Release.IsUpgrade }}
{{- if lookup "v1" "Pod" .Release.Namespace (printf "%s-%d" $name (int .Values.replicas)) }}true{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The bytes of a quantity, because the API server rewrites 1024Mi as 1Gi. */}}
{{- define "millrace.bytes" -}}
{{- $units := dict "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 }}
{{- $unit := regexFind "[a-zA-Z]+$" . }}
{{- mulf (trimSuffix $unit .) (get $units $unit | default 1) | ceil | int64 }}
{{- end }}

{{/* The API server would reject the StatefulSet only after Helm has applied the other objects. */}}
{{- define "millrace.checkStorage" -}}
{{- $name := include "millrace.name" . }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $claim := (first .spec.volumeClaimTemplates).spec }}
{{- $class := $claim.storageClassName | default "" }}
{{- if ne $class ($.Values.storage.className | default "") }}
{{- fail (printf "storage.className cannot change, because volumes keep their class; set it to %q" $class) }}
{{- end }}
{{- $installed := $claim.resources.requests.storage | toString }}
{{- $size := $.Values.storage.size }}
{{- $growth := sub (include "millrace.bytes" $size) (include "millrace.bytes" $installed) }}
{{- $kubectl := printf "kubectl --namespace %s" $.Release.Namespace }}
{{- if lt $growth 0 }}
{{- fail (printf "storage.size is %s, but the volumes have %s and cannot shrink" $size $installed) }}
{{- else if gt $growth 0 }}
{{- fail (list
  (printf "storage.size is %s, but the StatefulSet has %s and cannot change it. Run this, which restarts no pod, and repeat the upgrade:" $size $installed)
  (printf `  %s patch $(%s get pvc -o name -l app.kubernetes.io/name=millrace,app.kubernetes.io/instance=%s) -p '{"spec":{"resources":{"requests":{"storage":"%s"}}}}' &&` $kubectl $kubectl $.Release.Name $size)
  (printf "  %s delete statefulset %s --cascade=orphan" $kubectl $name)
  | join "\n") }}
{{- end }}
{{- end }}
{{- end }}
