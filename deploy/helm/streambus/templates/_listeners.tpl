{{/*
The Kafka listeners of a broker as a YAML list, with clients first. Each has name, port, tls, authentication, protocol,
and added if it is not one of the chart's own.
*/}}
{{- define "streambus.listeners" -}}
{{- $given := .Values.listeners | default dict }}
{{- $all := list (dict "name" "clients" "port" 9092) }}
{{- if .Values.external.gateway.enabled }}{{ $all = append $all (dict "name" "gateway" "port" 9094) }}{{ end }}
{{- if .Values.external.brokers.enabled }}{{ $all = append $all (dict "name" "external" "port" 9095) }}{{ end }}
{{- range $name, $listener := omit $given "clients" "gateway" "external" }}
{{- $all = append $all (dict "name" $name "port" (int $listener.port) "added" true "networkPolicyPeers" $listener.networkPolicyPeers) }}
{{- end }}
{{- range $all }}
{{- $own := get $given .name | default dict }}
{{- $tls := ternary $own.tls (not (empty (include "streambus.tlsSecret" $))) (hasKey $own "tls") }}
{{- $default := ternary "mtls" "none" (and $tls (not (empty (include "streambus.clientAuthRequired" $)))) }}
{{- if $.Values.sasl.secretName }}{{ $default = "sasl" }}{{ end }}
{{- $authentication := $own.authentication | default $default }}
{{- $protocol := print (ternary "SASL_" "" (eq $authentication "sasl")) (ternary "SSL" "PLAINTEXT" $tls) }}
{{- $_ := set (set (set . "tls" $tls) "authentication" $authentication) "protocol" $protocol }}
{{- end }}
{{- toYaml $all }}
{{- end }}

{{/* Not empty if config requires client certificates on all TLS listeners. */}}
{{- define "streambus.clientAuthRequired" -}}
{{ if eq (get .Values.config "ssl.client.auth" | toString | lower) "required" }}true{{ end }}
{{- end }}

{{- define "streambus.anyMutualTLS" -}}
{{ if include "streambus.tlsSecret" . }}{{ include "streambus.clientAuthRequired" . }}{{ end }}
{{- range include "streambus.listeners" . | fromYamlArray }}{{ if eq .authentication "mtls" }}true{{ end }}{{ end }}
{{- end }}

{{/* The security protocol of port 9092. The next three are not empty if it uses TLS, SASL, or client certificates. */}}
{{- define "streambus.protocol" -}}
{{ (include "streambus.listeners" . | fromYamlArray | first).protocol }}
{{- end }}

{{- define "streambus.clientTLS" -}}
{{ if hasSuffix "SSL" (include "streambus.protocol" .) }}true{{ end }}
{{- end }}

{{- define "streambus.clientSASL" -}}
{{ if hasPrefix "SASL_" (include "streambus.protocol" .) }}true{{ end }}
{{- end }}

{{- define "streambus.mutualTLS" -}}
{{- with include "streambus.listeners" . | fromYamlArray | first }}
{{- if and .tls (or (eq .authentication "mtls") (include "streambus.clientAuthRequired" $)) }}true{{ end }}
{{- end }}
{{- end }}

{{- define "streambus.mechanisms" -}}
SCRAM-SHA-512{{ if (.Values.ldap).urls }},PLAIN{{ end }}{{ if (.Values.oidc).audience }},OAUTHBEARER{{ end }}
{{- end }}

{{/* The settings of single Kafka listeners, for start.sh. In server.properties, dedicated controllers would warn that they have no effect. */}}
{{- define "streambus.listenerVariables" }}
{{- range $name, $listener := .Values.listeners }}
{{- if eq ($listener.authentication | default "") "mtls" }}
export KAFKA_LISTENER_NAME_{{ upper $name }}_SSL_CLIENT_AUTH=required
{{- else if and (eq ($listener.authentication | default "") "none") (hasKey $.Values.config "ssl.client.auth") }}
export KAFKA_LISTENER_NAME_{{ upper $name }}_SSL_CLIENT_AUTH=none
{{- end }}
{{- end }}
{{- if .Values.external.gateway.enabled }}
export KAFKA_LISTENER_NAME_GATEWAY_GATEWAY=true
{{- end }}
{{- end }}

{{/* HTTP takes its users from the listeners that brokers do not use. Without a SASL listener among those, nobody could log in. */}}
{{- define "streambus.httpLoginProperties" -}}
{{- $others := include "streambus.listeners" . | fromYamlArray | rest }}
{{- if and $others (include "streambus.clientSASL" .) }}
{{- $noUsers := true }}
{{- range $others }}{{ if eq .authentication "sasl" }}{{ $noUsers = false }}{{ end }}{{ end }}
{{- if or $noUsers (include "streambus.dedicated" .) }}
listener.name.admin.sasl.enabled.mechanisms={{ include "streambus.mechanisms" . }}
{{- end }}
{{- if and $noUsers .Values.schemaRegistry.enabled }}
listener.name.registry.sasl.enabled.mechanisms={{ include "streambus.mechanisms" . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "streambus.validateListeners" -}}
{{- $v := .Values }}
{{- $ports := list 8080 8081 9092 9093 9094 9095 }}
{{- $enabled := dict "clients" true "gateway" $v.external.gateway.enabled "external" $v.external.brokers.enabled }}
{{- range $name, $listener := $v.listeners }}
{{- if has $name (list "admin" "cluster" "controller" "kafka" "registry" "rest") }}
{{- fail (printf "listeners.%s: the name is reserved, choose another" $name) }}
{{- else if hasKey $enabled $name }}
{{- if not (get $enabled $name) }}{{ fail (printf "listeners.%s needs external.%s.enabled=true" $name (replace "external" "brokers" $name)) }}{{ end }}
{{- if or .port .networkPolicyPeers }}{{ fail (printf "listeners.%s takes only tls and authentication" $name) }}{{ end }}
{{- else if or (not .port) (has (int .port) $ports) }}
{{- fail (printf "listeners.%s needs a port other than %s" $name (join ", " $ports)) }}
{{- else if and .networkPolicyPeers (not $v.networkPolicy.enabled) }}
{{- fail (printf "listeners.%s.networkPolicyPeers needs networkPolicy.enabled=true" $name) }}
{{- else }}{{ $ports = append $ports (int .port) }}{{ end }}
{{- end }}
{{- $secured := or $v.sasl.secretName (include "streambus.anyMutualTLS" .) }}
{{- $open := and (ne $v.admin.service.type "ClusterIP") (not $secured) }}
{{- range include "streambus.listeners" . | fromYamlArray }}
{{- if and .tls (not (include "streambus.tlsSecret" $)) }}{{ fail (printf "listeners.%s.tls needs tls.secretName or tls.certManager.enabled" .name) }}{{ end }}
{{- if and (eq .authentication "mtls") (not .tls) }}{{ fail (printf "listeners.%s: mtls needs TLS" .name) }}{{ end }}
{{- if eq .authentication "sasl" }}
{{- if not $v.sasl.secretName }}{{ fail (printf "listeners.%s: sasl needs sasl.secretName" .name) }}{{ end }}
{{- if and (not .tls) (or ($v.oidc).issuerUrl ($v.ldap).urls) }}{{ fail (printf "listeners.%s: with oidc or ldap, SASL needs TLS" .name) }}{{ end }}
{{- end }}
{{- if and (eq .authentication "none") (has .name (list "gateway" "external")) }}{{ $open = true }}
{{- else if and (eq .authentication "none") $secured (ne $v.service.type "ClusterIP") (not $v.external.allowUnauthenticated) }}
{{- fail (printf "service.type=%s would expose listeners.%s without authentication: use external.gateway or external.brokers, or accept the risk with external.allowUnauthenticated=true" $v.service.type .name) }}
{{- end }}
{{- end }}
{{- if and $open (not $v.external.allowUnauthenticated) }}
{{- fail "external access needs authentication: set sasl.secretName, or accept the risk with external.allowUnauthenticated=true" }}
{{- end }}
{{- end }}
