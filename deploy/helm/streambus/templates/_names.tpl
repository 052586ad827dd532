{{- define "streambus.name" -}}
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

{{/* What follows a pod's name in its address. */}}
{{- define "streambus.domain" -}}
{{ include "streambus.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "streambus.clusterSecret" -}}
{{ .Values.clusterSecret.secretName | default (printf "%s-cluster" (include "streambus.name" .)) }}
{{- end }}

{{/* The protocol of the listener for clients, which nodes use among themselves, too. */}}
{{- define "streambus.protocol" -}}
{{ if .Values.sasl.secretName }}SASL_{{ end }}{{ if .Values.tls.secretName }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* The admin listener uses TLS if it has its own key store. */}}
{{- define "streambus.adminScheme" -}}
{{ if or (hasKey .Values.config "listener.name.admin.ssl.keystore.location") (hasKey .Values.config "listener.name.admin.ssl.keystore.key") }}HTTPS{{ else }}HTTP{{ end }}
{{- end }}
