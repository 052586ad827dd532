{{- define "streambus.preflightScript" }}
cli kubernetes check-scale {{ include "streambus.name" . }} --voters {{ .Values.replicas }} --nodes {{ include "streambus.nodeCount" . }}
{{- if not .Values.clusterSecret.secretName }}
streambus kubernetes ensure-secret {{ include "streambus.clusterSecret" . }}
{{- end }}
{{- end }}

{{- define "streambus.provisionScript" }}
{{- range .Values.topics }}
cli topic create {{ include "streambus.shellQuote" .name }} --if-not-exists
{{- with .partitions }} --partitions {{ int . }}{{ end }}
{{- with .replicationFactor }} --replication-factor {{ int . }}{{ end }}
{{- range $key, $value := .config }} --config {{ printf "%s=%s" $key (include "streambus.value" $value) | include "streambus.shellQuote" }}{{ end }}
{{- end }}
{{- range .Values.acls }}
{{- $permission := .permission | default "allow" }}
cli acl add --{{ $permission }}-principal {{ include "streambus.shellQuote" .principal }} --{{ .resource }}
{{- if ne .resource "cluster" }} {{ required "each ACL needs the name of its resource" .name | include "streambus.shellQuote" }}{{ end }}
{{- with .patternType }} --resource-pattern-type {{ . }}{{ end }}
{{- with .host }} --{{ $permission }}-host {{ include "streambus.shellQuote" . }}{{ end }}
{{- range .operations }} --operation {{ include "streambus.shellQuote" . }}{{ end }}
{{- end }}
{{- end }}

{{- define "streambus.preflightMetadata" -}}
metadata:
  name: {{ include "streambus.name" . }}-preflight
  labels: {{- include "streambus.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{- $name := include "streambus.name" . }}
{{- if .Values.preflight.enabled }}
{{- $preflight := printf "%s-preflight" $name }}
# A hook, unlike Helm's lookup function, also sees the cluster under helm template and Argo CD.
apiVersion: v1
kind: ServiceAccount
{{ include "streambus.preflightMetadata" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "streambus.preflightMetadata" . }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get]}
  {{- if not .Values.clusterSecret.secretName }}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "streambus.preflightMetadata" . }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $preflight }}}
subjects:
  - {kind: ServiceAccount, name: {{ $preflight }}, namespace: {{ quote .Release.Namespace }}}
---
{{ include "streambus.hookJob" (dict "root" . "name" $preflight "serviceAccount" $preflight "retries" 1
    "events" "pre-install,pre-upgrade,pre-rollback" "script" (include "streambus.preflightScript" .)) }}
{{- end }}
{{- if or .Values.topics .Values.acls }}
{{- $script := include "streambus.provisionScript" . }}
{{- /* Linux limits one argument to 128 KiB. */}}
{{- if gt (len $script) 120000 }}{{ fail "too many topics and acls: their commands exceed 120 KB" }}{{ end }}
---
# Retried with Kubernetes' backoff until enough brokers are up.
{{ include "streambus.hookJob" (dict "root" . "name" (printf "%s-provision" $name) "retries" 8 "events" "post-install,post-upgrade" "script" $script) }}
{{- end }}
