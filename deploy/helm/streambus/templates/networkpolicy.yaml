{{- if .Values.networkPolicy.enabled }}
{{- $namespace := list (dict "podSelector" dict) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "streambus.name" . }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "streambus.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "streambus.selector" . | nindent 14 }}
    - from:
        - podSelector:
            matchLabels: {{- include "streambus.hookSelector" . | nindent 14 }}
      ports: [{port: 9092}]
    - from: {{ .Values.networkPolicy.clients | default $namespace | toJson }}
      ports: [{port: 9092}{{ if .Values.schemaRegistry.enabled }}, {port: 8081}{{ end }}]
    - from: {{ .Values.networkPolicy.admin | default $namespace | toJson }}
      ports: [{port: 8080}]
    {{- if .Values.external.gateway.enabled }}
    - ports: [{port: 9094}]
    {{- end }}
    {{- if .Values.external.brokers.enabled }}
    - ports: [{port: 9095}]
    {{- end }}
{{- end }}
