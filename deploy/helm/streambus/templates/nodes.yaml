{{- include "streambus.validate" . }}
# All brokers share one StatefulSet, voters or not. Two would roll at the same time, and could stop two replicas of a partition.
{{ include "streambus.statefulSet" (dict "root" . "controller" false) }}
{{- if include "streambus.dedicated" . }}
---
{{ include "streambus.statefulSet" (dict "root" . "controller" true) }}
{{- end }}
