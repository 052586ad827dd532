# Gives each node a name of its own.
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
  selector: {{- include "streambus.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: cluster, port: 9093, targetPort: cluster}
    - {name: admin, port: 8080, targetPort: admin}
---
# Where clients begin.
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
  selector: {{- include "streambus.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    {{- if dig "admin" true .Values.service }}
    - {name: admin, port: 8080, targetPort: admin}
    {{- end }}
{{- if and .Values.podDisruptionBudget.enabled (gt (int .Values.replicas) 1) }}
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
