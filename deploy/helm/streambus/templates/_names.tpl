{{- define "streambus.name" -}}
{{- /* Checked here, because Helm renders other templates before streambus.validate. */}}
{{- if not (and .Values.preflight .Values.schemaRegistry) }}{{ fail "the chart's default values are missing: replace --reuse-values with --reset-then-reuse-values" }}{{ end }}
{{- if contains "streambus" .Release.Name }}{{ .Release.Name | trunc 50 | trimSuffix "-" }}{{ else }}{{ .Release.Name | trunc 40 | trimSuffix "-" }}-streambus{{ end }}
{{- end }}

{{- define "streambus.selector" -}}
app.kubernetes.io/name: streambus
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "streambus.labels" -}}
{{ include "streambus.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{/* The DNS suffix of the pods. */}}
{{- define "streambus.domain" -}}
{{ include "streambus.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "streambus.clusterSecret" -}}
{{ .Values.clusterSecret.secretName | default (printf "%s-cluster" (include "streambus.name" .)) }}
{{- end }}

{{- define "streambus.nodeCount" -}}
{{ add .Values.replicas .Values.brokers.replicas }}
{{- end }}

{{- define "streambus.serviceAccount" -}}
{{ .Values.serviceAccount.name | default (ternary (include "streambus.name" .) "" .Values.serviceAccount.create) }}
{{- end }}

{{/* The DNS names of the Services, as a YAML list. */}}
{{- define "streambus.serviceHosts" -}}
{{- $suffixes := list "" "-admin" }}
{{- if (.Values.schemaRegistry).enabled }}{{ $suffixes = append $suffixes "-registry" }}{{ end }}
{{- range $suffixes }}
{{- $service := print (include "streambus.name" $) . }}
- {{ $service }}
- {{ $service }}.{{ $.Release.Namespace }}
- {{ $service }}.{{ $.Release.Namespace }}.svc
- {{ $service }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
{{- end }}
{{- end }}

{{/* Empty if TLS is off. */}}
{{- define "streambus.tlsSecret" -}}
{{ .Values.tls.secretName | default (ternary (printf "%s-tls" (include "streambus.name" .)) "" .Values.tls.certManager.enabled) }}
{{- end }}

{{- define "streambus.mutualTLS" -}}
{{ if and (include "streambus.tlsSecret" .) (eq (get .Values.config "ssl.client.auth" | toString | lower) "required") }}true{{ end }}
{{- end }}

{{/* The security protocol of all Kafka listeners. */}}
{{- define "streambus.protocol" -}}
{{ if .Values.sasl.secretName }}SASL_{{ end }}{{ if include "streambus.tlsSecret" . }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* Not empty if config gives the admin listener its own key store. */}}
{{- define "streambus.adminKeystore" -}}
{{ if or (hasKey .Values.config "listener.name.admin.ssl.keystore.location") (hasKey .Values.config "listener.name.admin.ssl.keystore.key") }}true{{ end }}
{{- end }}

{{- define "streambus.adminScheme" -}}
{{ if or (include "streambus.adminKeystore" .) (and .Values.admin.tls (include "streambus.tlsSecret" .)) }}HTTPS{{ else }}HTTP{{ end }}
{{- end }}

{{/* Not empty if config gives the schema registry its own key store. */}}
{{- define "streambus.registryKeystore" -}}
{{ if or (hasKey .Values.config "listener.name.registry.ssl.keystore.location") (hasKey .Values.config "listener.name.registry.ssl.keystore.key") }}true{{ end }}
{{- end }}

{{- define "streambus.registryScheme" -}}
{{ if or (include "streambus.registryKeystore" .) (and .Values.schemaRegistry.tls (include "streambus.tlsSecret" .)) }}https{{ else }}http{{ end }}
{{- end }}

{{/* A property value. Helm reads all numbers as floats, and would print 86400000 as 8.64e+07. */}}
{{- define "streambus.value" -}}
{{- if kindIs "float64" . }}
{{- if or (gt . 9007199254740992.0) (lt . -9007199254740992.0) }}{{ fail (printf "quote the value %v: Helm rounds numbers of this size" .) }}{{ end }}
{{- toJson . }}
{{- else }}{{ toString . }}{{ end }}
{{- end }}
