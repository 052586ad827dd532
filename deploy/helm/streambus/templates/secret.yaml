{{- if not .Values.clusterSecret.secretName }}
{{- $name := include "streambus.clusterSecret" . }}
{{- $there := lookup "v1" "Secret" .Release.Namespace $name }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  secret: {{ if $there }}{{ index $there.data "secret" }}{{ else }}{{ randAlphaNum 48 | b64enc }}{{ end }}
{{- end }}
