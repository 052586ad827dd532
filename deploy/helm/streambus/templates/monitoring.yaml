{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "streambus.name" . }}
  labels:
    {{- include "streambus.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  # The job is then called streambus, as the alerts expect it.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "streambus.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: admin
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      scheme: {{ include "streambus.adminScheme" . | lower }}
      {{- if .Values.serviceMonitor.tlsConfig }}
      tlsConfig: {{- toYaml .Values.serviceMonitor.tlsConfig | nindent 8 }}
      {{- else if and .Values.admin.tls (include "streambus.tlsSecret" .) }}
      tlsConfig:
        serverName: {{ include "streambus.name" . }}
        ca: {secret: {name: {{ include "streambus.tlsSecret" . }}, key: {{ .Values.tls.truststore }}}}
      {{- end }}
      {{- with .Values.serviceMonitor.basicAuth }}
      basicAuth: {{- toYaml . | nindent 8 }}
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
{{ .Files.Get "files/alerts.yaml" | indent 2 }}
{{- end }}
