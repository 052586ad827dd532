{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "streambus.name" . }}
  labels:
    {{- include "streambus.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "streambus.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    {{- $monitor := .Values.serviceMonitor }}
    {{- range include "streambus.scrapeJobs" . | fromYamlArray }}
    - port: admin
      path: /metrics
      {{- with .params }}
      params: {{ toJson . }}
      {{- end }}
      interval: {{ $monitor.interval }}
      scheme: {{ include "streambus.adminScheme" $ | lower }}
      {{- if $monitor.tlsConfig }}
      tlsConfig: {{- toYaml $monitor.tlsConfig | nindent 8 }}
      {{- else if and $.Values.admin.tls (include "streambus.tlsSecret" $) }}
      tlsConfig:
        serverName: {{ include "streambus.name" $ }}
        ca: {secret: {name: {{ include "streambus.tlsSecret" $ }}, key: {{ $.Values.tls.truststore }}}}
      {{- end }}
      {{- with $monitor.basicAuth }}
      basicAuth: {{- toYaml . | nindent 8 }}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ .job }}}
        - {action: replace, targetLabel: cluster, replacement: {{ include "streambus.metricsCluster" $ | quote }}}
        {{- with concat (.relabelings | default list) ($monitor.relabelings | default list) }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with concat (.metricRelabelings | default list) ($monitor.metricRelabelings | default list) }}
      metricRelabelings: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
{{- end }}
{{- if and .Values.serviceMonitor.enabled (.Values.operator).enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "streambus.name" . }}-operator
  labels:
    {{- include "streambus.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "streambus.selector" . | nindent 6 }}
      app.kubernetes.io/component: operator
  endpoints:
    - port: metrics
      interval: {{ .Values.serviceMonitor.interval }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: streambus-operator}
        - {action: replace, targetLabel: cluster, replacement: {{ include "streambus.metricsCluster" . | quote }}}
        {{- with .Values.serviceMonitor.relabelings }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.serviceMonitor.metricRelabelings }}
      metricRelabelings: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "streambus.name" . }}
  labels:
    {{- include "streambus.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  groups:
    - name: streambus
      rules: {{- include "streambus.alertRules" . | nindent 8 }}
{{- end }}
{{- if (.Values.grafanaDashboard).enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "streambus.name" . }}-dashboard
  {{- with .Values.grafanaDashboard.namespace }}
  namespace: {{ quote . }}
  {{- end }}
  labels:
    {{- include "streambus.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.grafanaDashboard.labels | default (dict "grafana_dashboard" "1") }}
    {{ $key }}: {{ quote $value }}
    {{- end }}
  annotations: {{ toJson (.Values.grafanaDashboard.annotations | default dict) }}
data:
  streambus.json: {{ .Files.Get "files/dashboard.json" | fromJson | toJson | quote }}
{{- end }}
