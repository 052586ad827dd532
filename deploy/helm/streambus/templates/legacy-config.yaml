{{- /*
Pods of the chart 0.4.0 and earlier mount a ConfigMap. Helm would delete it at the start of their upgrade, so it is rendered unchanged
until the first upgrade that finds them all replaced. Argo CD has no lookup: the preflight exempts the ConfigMap from its pruning.
*/}}
{{- if .Release.IsUpgrade }}
{{- $name := include "streambus.name" . }}
{{- $data := (lookup "v1" "ConfigMap" .Release.Namespace $name).data }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $needed := true }}
{{- if dig "spec" "template" "metadata" "annotations" "streambus.io/template-checksum" "" $set }}
{{- $needed = or (ne (int $set.status.observedGeneration) (int $set.metadata.generation)) (lt (int $set.status.updatedReplicas) (int $set.spec.replicas)) }}
{{- end }}
{{- if and $needed $data (hasKey $data "start.sh") }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
data: {{ toJson $data }}
{{- end }}
{{- end }}
