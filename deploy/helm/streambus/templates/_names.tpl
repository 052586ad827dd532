{{- define "streambus.name" -}}
{{- /* Checked here, because Helm renders other templates before streambus.validate. */}}
{{- if not (and .Values.preflight .Values.schemaRegistry) }}{{ fail "the chart's default values are missing: replace --reuse-values with --reset-then-reuse-values" }}{{ end }}
{{- $app := include "streambus.app" . }}
{{- if .Values.fullnameOverride }}{{ .Values.fullnameOverride }}
{{- else if contains $app .Release.Name }}{{ .Release.Name | trunc 50 | trimSuffix "-" }}
{{- else }}{{ .Release.Name | trunc (sub 49 (len $app) | int) | trimSuffix "-" }}-{{ $app }}{{ end }}
{{- end }}

{{- define "streambus.app" -}}
{{ .Values.nameOverride | default "streambus" }}
{{- end }}

{{- define "streambus.selector" -}}
app.kubernetes.io/name: {{ include "streambus.app" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "streambus.labels" -}}
{{ include "streambus.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* Not empty if the voters are dedicated controllers, in a StatefulSet of their own. */}}
{{- define "streambus.dedicated" -}}
{{ if (.Values.controllers).dedicated }}true{{ end }}
{{- end }}

{{/* Kubernetes cannot label the pods of a StatefulSet whose name has more than 52 characters. */}}
{{- define "streambus.controllerName" -}}
{{ include "streambus.name" . | trunc 41 | trimSuffix "-" }}-controller
{{- end }}

{{/* Controllers must not match streambus.selector, or clients would be sent to them. */}}
{{- define "streambus.controllerSelector" -}}
app.kubernetes.io/name: {{ include "streambus.app" . }}-controller
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "streambus.controllerDomain" -}}
{{ include "streambus.name" . }}-controllers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The first ordinal and node ID of the dedicated controllers, above those of all brokers. */}}
{{- define "streambus.firstController" -}}
1000
{{- end }}

{{/* The value of controller.quorum.voters. */}}
{{- define "streambus.voters" -}}
{{- $first := 0 }}
{{- $name := include "streambus.name" . }}
{{- $domain := include "streambus.domain" . }}
{{- if include "streambus.dedicated" . }}
{{- $first = include "streambus.firstController" . }}
{{- $name = include "streambus.controllerName" . }}
{{- $domain = include "streambus.controllerDomain" . }}
{{- end }}
{{- range $i := until (int .Values.replicas) }}{{ if $i }},{{ end }}{{ add $first $i }}@{{ $name }}-{{ add $first $i }}.{{ $domain }}:9093{{ end }}
{{- end }}

{{/* The number of brokers that no scale-down removes. */}}
{{- define "streambus.minBrokers" -}}
{{ if include "streambus.dedicated" . }}{{ min .Values.replicas 3 }}{{ else }}{{ .Values.replicas }}{{ end }}
{{- end }}

{{/* The bootstrap servers of clients inside the release. */}}
{{- define "streambus.bootstrap" -}}
{{ range $i := until (include "streambus.minBrokers" . | int) }}{{ if $i }},{{ end }}{{ include "streambus.name" $ }}-{{ $i }}.{{ include "streambus.domain" $ }}:9092{{ end }}
{{- end }}

{{/* The DNS suffix of the pods. */}}
{{- define "streambus.domain" -}}
{{ include "streambus.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "streambus.clusterSecret" -}}
{{ .Values.clusterSecret.secretName | default (printf "%s-cluster" (include "streambus.name" .)) }}
{{- end }}

{{/* The number of brokers, which excludes dedicated controllers. */}}
{{- define "streambus.nodeCount" -}}
{{ if include "streambus.dedicated" . }}{{ .Values.brokers.replicas }}{{ else }}{{ add .Values.replicas .Values.brokers.replicas }}{{ end }}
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
