{{- define "streambus.externalOptions" }}
{{- range $key, $value := pick . "externalTrafficPolicy" "loadBalancerClass" }}{{ if $value }}
  {{ $key }}: {{ quote $value }}
{{- end }}{{ end }}
{{- end }}

{{- $name := include "streambus.name" . }}
{{- with .Values.external.gateway }}{{ if .enabled }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-gateway
  labels: {{- include "streambus.labels" $ | nindent 4 }}
  annotations: {{ toJson .annotations }}
spec:
  type: {{ .type }}
  {{- include "streambus.externalOptions" . }}
  {{- include "streambus.ipFamilies" $ }}
  {{- if eq .type "LoadBalancer" }}
  loadBalancerSourceRanges: {{ toJson $.Values.external.loadBalancerSourceRanges }}
  {{- end }}
  selector: {{- include "streambus.selector" $ | nindent 4 }}
  ports:
    - {name: kafka, port: {{ .port }}, targetPort: gateway{{ if eq .type "NodePort" }}, nodePort: {{ .port }}{{ end }}}
{{- end }}{{ end }}
{{- $brokers := .Values.external.brokers }}
{{- if $brokers.enabled }}
{{- range $id := until (int (include "streambus.nodeCount" .)) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $id }}-external
  labels: {{- include "streambus.labels" $ | nindent 4 }}
  annotations: {{ toJson $brokers.annotations | replace "{id}" (toString $id) }}
spec:
  type: {{ $brokers.type }}
  {{- include "streambus.externalOptions" $brokers }}
  {{- include "streambus.ipFamilies" $ }}
  {{- if eq $brokers.type "LoadBalancer" }}
  loadBalancerSourceRanges: {{ toJson $.Values.external.loadBalancerSourceRanges }}
  {{- end }}
  # A broker leads some partitions before it has caught up on all of them.
  publishNotReadyAddresses: true
  selector:
    {{- include "streambus.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}
  ports:
    - {name: kafka, port: {{ $brokers.port }}, targetPort: external{{ if eq $brokers.type "NodePort" }}, nodePort: {{ add $brokers.port $id }}{{ end }}}
{{- end }}
{{- end }}
