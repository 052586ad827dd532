{{/* The operator's pods must not match streambus.selector, or Services and the disruption budget would count them as nodes. */}}
{{- define "streambus.operatorSelector" -}}
app.kubernetes.io/name: {{ include "streambus.app" . }}-operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* The StatefulSet of the dedicated controllers, or empty. */}}
{{- define "streambus.operatorControllers" -}}
{{ if include "streambus.dedicated" . }}{{ include "streambus.controllerName" . }}{{ end }}
{{- end }}

{{/* The names of all StatefulSets, as a JSON list. */}}
{{- define "streambus.operatorStatefulSets" -}}
{{ list (include "streambus.name" .) (include "streambus.operatorControllers" .) | compact | toJson }}
{{- end }}

{{/* Container settings of both the operator and its hook. */}}
{{- define "streambus.operatorContainer" -}}
{{- with .Values.operator.image -}}
image: "{{ .repository }}{{ with .digest }}@{{ . }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}"
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
{{ include "streambus.containerSecurityContext" . }}
terminationMessagePolicy: FallbackToLogsOnError
resources: {{ toJson .Values.operator.resources }}
env:
  - {name: STREAMBUS_NAMESPACE, value: {{ quote .Release.Namespace }}}
  - {name: STREAMBUS_NAME, value: {{ include "streambus.name" . | quote }}}
{{- end }}
