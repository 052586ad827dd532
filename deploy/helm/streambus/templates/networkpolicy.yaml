{{- if .Values.networkPolicy.enabled }}
{{- $namespace := list (dict "podSelector" dict) }}
{{- $nodes := list (dict "podSelector" (dict "matchLabels" (include "streambus.selector" . | fromYaml))) }}
{{- if include "streambus.dedicated" . }}
{{- $nodes = append $nodes (dict "podSelector" (dict "matchLabels" (include "streambus.controllerSelector" . | fromYaml))) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "streambus.controllerName" . }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "streambus.controllerSelector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from: {{ toJson $nodes }}
    - from: {{ .Values.networkPolicy.admin | default $namespace | toJson }}
      ports: [{port: 8080}]
---
{{- end }}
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
    - from: {{ toJson $nodes }}
    - from:
        - podSelector:
            matchLabels: {{- include "streambus.hookSelector" . | nindent 14 }}
      ports: [{port: 9092}]
    - from: {{ .Values.networkPolicy.clients | default $namespace | toJson }}
      ports: [{port: 9092}{{ if .Values.schemaRegistry.enabled }}, {port: 8081}{{ end }}]
    {{- range include "streambus.listeners" . | fromYamlArray }}{{ if .added }}
    - from: {{ .networkPolicyPeers | default $.Values.networkPolicy.clients | default $namespace | toJson }}
      ports: [{port: {{ .port }}}]
    {{- end }}{{ end }}
    - from: {{ .Values.networkPolicy.admin | default $namespace | toJson }}
      ports: [{port: 8080}]
    {{- if .Values.external.gateway.enabled }}
    - ports: [{port: 9094}]
    {{- end }}
    {{- if .Values.external.brokers.enabled }}
    - ports: [{port: 9095}]
    {{- end }}
{{- end }}
