{{/*
The server.properties of every node. It changes with `replicas` only while that is below `voters`
or 3, so adding brokers restarts no pod. Secrets appear only as placeholders.
*/}}
{{- define "millrace.properties" -}}
{{- $replicas := int .Values.replicas }}
{{- $protocol := include "millrace.protocol" . }}
{{- $voters := list }}
{{- range until (int (min $replicas .Values.voters)) }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . (include "millrace.name" $) . (include "millrace.podDomain" $)) }}
{{- end }}
{{- $keys := dict
  "controller.quorum.voters" (join "," $voters)
  "controller.listener.names" "CONTROLLER"
  "inter.broker.listener.name" "CLIENT"
  "listeners" (printf "CLIENT://:9092,CONTROLLER://:9093%s" (empty .Values.external.addresses | ternary "" ",EXTERNAL://:9094"))
  "listener.security.protocol.map" (printf "CLIENT:%s,CONTROLLER:%s,EXTERNAL:%s" $protocol $protocol $protocol)
  "log.dirs" "/var/lib/millrace"
  "default.replication.factor" (ge $replicas 3 | ternary 3 1)
  "millrace.shards" .Values.shards
  "millrace.metrics.listen" "0.0.0.0:9644"
  "millrace.log.format" "json" }}

{{- if .Values.tls.secretName }}
{{- $_ := set $keys "ssl.truststore.location" "/etc/millrace/tls/ca.crt" }}
{{- if .Values.tls.combinedPemKey }}
{{- $_ := set $keys "ssl.keystore.location" (printf "/etc/millrace/tls/%s" .Values.tls.combinedPemKey) }}
{{- else }}
{{- $_ := set $keys "ssl.keystore.type" "PEM" }}
{{- $_ := set $keys "ssl.keystore.key" "${directory:/etc/millrace/tls:tls.key}" }}
{{- $_ := set $keys "ssl.keystore.certificate.chain" "${directory:/etc/millrace/tls:tls.crt}" }}
{{- end }}
{{- if not .Values.scram.secretName }}
{{- $_ := set $keys "listener.name.controller.ssl.client.auth" "required" }}
{{- end }}
{{- end }}

{{- if .Values.scram.secretName }}
{{- $_ := set $keys "sasl.enabled.mechanisms" "SCRAM-SHA-512" }}
{{- $_ := set $keys "sasl.mechanism.controller.protocol" "SCRAM-SHA-512" }}
{{- $_ := set $keys "listener.name.controller.scram-sha-512.sasl.jaas.config" `org.apache.kafka.common.security.scram.ScramLoginModule required username="node" password="${directory:/etc/millrace/scram:node-password}";` }}
{{- $_ := set $keys "millrace.bootstrap.scram.users" `SCRAM-SHA-512=[name=admin,password="${directory:/etc/millrace/scram:admin-password}"]` }}
{{- if .Values.scram.acls }}
{{- $_ := set $keys "authorizer.class.name" "org.apache.kafka.metadata.authorizer.StandardAuthorizer" }}
{{- $_ := set $keys "super.users" "User:admin" }}
{{- end }}
{{- end }}

{{- with include "millrace.gatewayPort" . }}
{{- if hasKey $.Values.config "millrace.gateway.listen" }}
{{- fail "config: gateway.enabled sets millrace.gateway.listen; remove that key, and its port from extraPorts" }}
{{- end }}
{{- $_ := set $keys "millrace.gateway.listen" (printf "0.0.0.0:%s" .) }}
{{- with $.Values.gateway.origins }}
{{- $_ := set $keys "millrace.gateway.origins" (join "," .) }}
{{- end }}
{{- end }}

{{- if and (.Values.rack).nodeLabel (hasKey .Values.config "broker.rack") }}
{{- fail "config: rack.nodeLabel sets broker.rack; remove one of them" }}
{{- end }}

{{- range $key, $value := .Values.config }}
{{- if has $key (list "node.id" "broker.id" "advertised.listeners" "log.dirs" "millrace.metrics.listen") }}
{{- fail (printf "config: the chart sets %s; remove it" $key) }}
{{- end }}
{{- $_ := set $keys $key $value }}
{{- end }}

{{- range $key, $value := $keys }}
{{- /* Helm reads numbers as floats, and would print a large one with an exponent. */}}
{{- $text := kindIs "string" $value | ternary $value (toJson $value) }}
{{- printf "%s=%s\n" $key ($text | replace `\` `\\` | replace "\n" `\n` | replace "\r" `\r`) }}
{{- end }}
{{- end }}
