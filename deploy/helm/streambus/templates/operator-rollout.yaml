{{- if and (.Values.operator).enabled (.Values.operator).image }}
{{- $name := include "streambus.name" . }}
{{- $selector := dict "app.kubernetes.io/name" (printf "%s-rollout" (include "streambus.app" .)) "app.kubernetes.io/instance" .Release.Name }}
{{- $checksums := list }}
{{- range ternary (list false) (list false true) (empty (include "streambus.dedicated" .)) }}
{{- $set := include "streambus.statefulSet" (dict "root" $ "controller" .) | fromYaml }}
{{- $checksums = append $checksums (dig "spec" "template" "metadata" "annotations" "streambus.io/template-checksum" "" $set) }}
{{- end }}
# Its pod is ready when the operator has finished the rollout. Helm, Argo CD and Flux wait for a Deployment, but not for a StatefulSet with OnDelete.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-rollout
  labels: {{- include "streambus.labels" . | nindent 4 }}
spec:
  replicas: 1
  revisionHistoryLimit: 0
  progressDeadlineSeconds: {{ .Values.operator.rolloutDeadlineSeconds | int }}
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ merge dict $selector .Values.operator.podLabels (.Values.commonLabels | default dict) | toJson }}
      annotations: {{ toJson .Values.operator.podAnnotations }}
    spec:
      {{- include "streambus.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}-operator
      containers:
        - name: status
          {{- include "streambus.operatorContainer" . | nindent 10 }}
          command:
            - /usr/local/bin/streambus-operator
            - status
            - --checksums={{ join "," $checksums }}
          readinessProbe:
            httpGet: {path: /readyz, port: 8081}
            periodSeconds: 5
            timeoutSeconds: 20
            failureThreshold: 1
{{- end }}
