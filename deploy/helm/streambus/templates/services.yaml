{{- define "streambus.ipFamilies" }}
{{- with .Values.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
{{- end }}
{{- end }}

{{- define "streambus.addedPorts" }}
{{- range include "streambus.listeners" . | fromYamlArray }}{{ if .added }}
    - {name: {{ quote .name }}, port: {{ .port }}, targetPort: {{ quote .name }}}
{{- end }}{{ end }}
{{- end -}}

# Gives each node a DNS name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "streambus.name" . }}-nodes
  labels:
    {{- include "streambus.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  # The nodes must find each other before they can serve.
  publishNotReadyAddresses: true
  {{- include "streambus.ipFamilies" . }}
  selector: {{- include "streambus.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- include "streambus.addedPorts" . }}
    - {name: cluster, port: 9093, targetPort: cluster}
    - {name: admin, port: 8080, targetPort: admin}
---
# The bootstrap address.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "streambus.name" . }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- if and (eq .Values.service.type "LoadBalancer") .Values.external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson .Values.external.loadBalancerSourceRanges }}
  {{- end }}
  {{- include "streambus.ipFamilies" . }}
  selector: {{- include "streambus.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- include "streambus.addedPorts" . }}
    {{- if and .Values.service.admin (eq .Values.service.type "ClusterIP") }}
    - {name: admin, port: 8080, targetPort: admin}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "streambus.name" . }}-admin
  labels: {{- include "streambus.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.admin.service.annotations }}
spec:
  type: {{ .Values.admin.service.type }}
  # The console and the health checks are needed most when no pod is ready.
  publishNotReadyAddresses: {{ ne (toString .Values.admin.service.publishNotReadyAddresses) "false" }}
  {{- if eq .Values.admin.service.type "LoadBalancer" }}
  loadBalancerSourceRanges: {{ toJson .Values.external.loadBalancerSourceRanges }}
  {{- end }}
  {{- include "streambus.ipFamilies" . }}
  selector: {{- include "streambus.selector" . | nindent 4 }}
  ports:
    - {name: admin, port: 8080, targetPort: admin}
{{- if .Values.schemaRegistry.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "streambus.name" . }}-registry
  labels: {{- include "streambus.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.schemaRegistry.service.annotations }}
spec:
  {{- include "streambus.ipFamilies" . }}
  selector: {{- include "streambus.selector" . | nindent 4 }}
  ports:
    - {name: registry, port: 8081, targetPort: registry}
{{- end }}
{{- if and .Values.podDisruptionBudget.enabled (gt (int (include "streambus.nodeCount" .)) 1) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "streambus.name" . }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "streambus.selector" . | nindent 6 }}
{{- end }}
{{- if include "streambus.dedicated" . }}
---
# Gives each dedicated controller a DNS name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "streambus.name" . }}-controllers
  labels:
    {{- include "streambus.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  {{- include "streambus.ipFamilies" . }}
  selector: {{- include "streambus.controllerSelector" . | nindent 4 }}
  ports:
    - {name: cluster, port: 9093, targetPort: cluster}
    - {name: admin, port: 8080, targetPort: admin}
{{- if and .Values.podDisruptionBudget.enabled (gt (int .Values.replicas) 1) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "streambus.controllerName" . }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "streambus.controllerSelector" . | nindent 6 }}
{{- end }}
{{- end }}
