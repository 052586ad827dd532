{{- define "streambus.provisionScript" }}
{{- range .Values.topics }}
cli topic create {{ include "streambus.shellQuote" .name }} --if-not-exists
{{- with .partitions }} --partitions {{ int . }}{{ end }}
{{- with .replicationFactor }} --replication-factor {{ int . }}{{ end }}
{{- range $key, $value := .config }} --config {{ printf "%s=%s" $key (include "streambus.value" $value) | include "streambus.shellQuote" }}{{ end }}
{{- end }}
{{- range .Values.acls }}
{{- $permission := .permission | default "allow" }}
cli acl add --{{ $permission }}-principal {{ include "streambus.shellQuote" .principal }} --{{ .resource }}
{{- if ne .resource "cluster" }} {{ required "each ACL needs the name of its resource" .name | include "streambus.shellQuote" }}{{ end }}
{{- with .patternType }} --resource-pattern-type {{ . }}{{ end }}
{{- with .host }} --{{ $permission }}-host {{ include "streambus.shellQuote" . }}{{ end }}
{{- range .operations }} --operation {{ include "streambus.shellQuote" . }}{{ end }}
{{- end }}
{{- end }}

{{- /* When maintenance ends, the brokers start only after Helm has returned and the idle pods are deleted. */}}
{{- if and (or .Values.topics .Values.acls) (not (or (.Values.maintenance).enabled (include "streambus.wasInMaintenance" .))) }}
{{- $script := include "streambus.provisionScript" . }}
{{- /* Linux limits one argument to 128 KiB. */}}
{{- if gt (len $script) 120000 }}{{ fail "too many topics and acls: their commands exceed 120 KB" }}{{ end }}
# Retried with Kubernetes' backoff until enough brokers are up.
{{ include "streambus.hookJob" (dict "root" . "name" (printf "%s-provision" (include "streambus.name" .)) "retries" 8 "events" "post-install,post-upgrade" "script" $script) }}
{{- end }}
