{{- $operator := .Values.operator | default dict }}
{{- if and (or ($operator.topics).delete ($operator.strimzi).cluster) (not $operator.enabled) }}
{{- fail "operator.topics.delete and operator.strimzi.cluster need operator.enabled=true" }}
{{- end }}
{{- $kinds := list }}
{{- if $operator.enabled }}
{{- if not $operator.topics }}{{ fail "the operator's default values are missing: replace --reuse-values with --reset-then-reuse-values" }}{{ end }}
{{- if and $operator.topics.delete (not $operator.topics.enabled) }}{{ fail "operator.topics.delete needs operator.topics.enabled=true" }}{{ end }}
{{- if and $operator.strimzi.cluster (not $operator.strimzi.enabled) }}{{ fail "operator.strimzi.cluster needs operator.strimzi.enabled=true" }}{{ end }}
{{- if $operator.topics.enabled }}{{ $kinds = append $kinds "kafkatopics" }}{{ end }}
{{- if $operator.users.enabled }}{{ $kinds = append $kinds "kafkausers" }}{{ end }}
{{- end }}
{{- if $kinds }}
{{- $account := printf "%s-operator" (include "streambus.name" .) }}
{{- $groups := list "streambus.io" }}
{{- if $operator.strimzi.enabled }}{{ $groups = append $groups "kafka.strimzi.io" }}{{ end }}
# The operator patches a resource only to change its annotations and finalizers. It can neither create nor delete one.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $account }}-resources
  labels: {{- include "streambus.labels" . | nindent 4 }}
rules:
  {{- range $kinds }}
  - {apiGroups: {{ toJson $groups }}, resources: [{{ . }}], verbs: [list, watch, patch]}
  - {apiGroups: {{ toJson $groups }}, resources: [{{ . }}/status], verbs: [update]}
  {{- end }}
  {{- if $operator.users.enabled }}
  - {apiGroups: [""], resources: [secrets], verbs: [get, list, watch, create, update, delete]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $account }}-resources
  labels: {{- include "streambus.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $account }}-resources}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}, namespace: {{ quote .Release.Namespace }}}
{{- /*
The CRDs are not in crds/, because Helm would install those without the operator too, and skip them when an upgrade enables it.
All releases share them, but Helm lets only one own an object.
*/}}
{{- if $operator.installCRDs }}
{{- range $kinds }}
{{- $existing := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" (print . ".streambus.io") }}
{{- $owner := dig "metadata" "annotations" dict $existing }}
{{- if or (not $existing) (and (eq (get $owner "meta.helm.sh/release-name") $.Release.Name) (eq (get $owner "meta.helm.sh/release-namespace") $.Release.Namespace)) }}
---
{{ $.Files.Get (printf "files/crds/%s.yaml" .) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
