{{- define "streambus.preflightMetadata" -}}
metadata:
  name: {{ include "streambus.name" . }}-preflight
  labels: {{- include "streambus.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{/* Takes root, and mounts: the flags that describe the volumes to check-config. */}}
{{- define "streambus.preflightScript" -}}
{{- $mounts := .mounts }}
{{- with .root }}
{{- $name := include "streambus.name" . }}
{{- $skip := .Values.preflight.skipChecks | default list }}
{{- include "streambus.hookCLI" . }}
{{- if not (has "config" $skip) }}
{{- /* One node of each role. */}}
{{- $ids := list 0 }}
{{- if include "streambus.dedicated" . }}{{ $ids = append $ids (include "streambus.firstController" .) }}
{{- else if .Values.brokers.replicas }}{{ $ids = append $ids .Values.replicas }}{{ end }}
{{- if .Values.rack.enabled }}
echo unknown >/etc/streambus/rack/name
{{- end }}
for id in {{ join " " $ids }}; do
  KAFKA_NODE_ID=$id sh /etc/streambus/start.sh streambus kubernetes check-config {{ $name }} --config /etc/streambus/server.properties {{ join " " $mounts }}
done
{{- end }}
cli kubernetes check-upgrade {{- range without $skip "config" }} --skip {{ . }}{{ end }}
{{- if not .Values.clusterSecret.secretName }}
streambus kubernetes ensure-secret {{ include "streambus.clusterSecret" . }}
{{- end }}
{{- end }}
{{- end }}

{{- if .Values.preflight.enabled }}
{{- $name := include "streambus.name" . }}
{{- $preflight := printf "%s-preflight" $name }}
{{- $resources := dict "requests" (dict "cpu" "50m" "memory" "64Mi") "limits" (dict "cpu" "1" "memory" "256Mi") }}

{{- $sets := list (include "streambus.statefulSet" (dict "root" . "controller" false) | fromYaml) }}
{{- if include "streambus.dedicated" . }}{{ $sets = append $sets (include "streambus.statefulSet" (dict "root" . "controller" true) | fromYaml) }}{{ end }}
{{- range $sets }}
{{- if .Error }}{{ fail (printf "the values result in an invalid StatefulSet: %s" .Error) }}{{ end }}
{{- $_ := unset .spec.template.spec "initContainers" }}
{{- end }}

{{- /*
The Job gets a broker's files, environment and mounts. It must start even if the release has yet to create a Secret or ConfigMap, so all
are optional. Volumes of other kinds may belong to one pod or machine, and are replaced with empty ones.
*/}}
{{- $pod := deepCopy (first $sets).spec.template.spec }}
{{- $node := first $pod.containers }}
{{- with .Values.objectStore.secretName }}
{{- /* Only a mount shows whether an optional Secret exists. */}}
{{- $_ := set $pod "volumes" (append $pod.volumes (dict "name" "object-store-secret" "secret" (dict "secretName" .))) }}
{{- $_ := set $node "volumeMounts" (append $node.volumeMounts (dict "name" "object-store-secret" "mountPath" "/etc/streambus/object-store")) }}
{{- end }}
{{- range $node.envFrom }}{{ range pick . "secretRef" "configMapRef" }}{{ $_ := set . "optional" true }}{{ end }}{{ end }}
{{- range $node.env }}{{ range pick (.valueFrom | default dict) "secretKeyRef" "configMapKeyRef" }}{{ $_ := set . "optional" true }}{{ end }}{{ end }}
{{- $volumes := list (dict "name" "data" "emptyDir" dict) }}
{{- $kinds := dict }}
{{- range $pod.volumes }}
{{- $source := or .secret .configMap }}
{{- if $source }}
{{- $generated := or (and (eq .name "cluster") (not $.Values.clusterSecret.secretName)) (and (eq .name "tls") $.Values.tls.certManager.enabled) }}
{{- $_ := set $kinds .name (ternary "optional" "required" (or $generated ($source.optional | default false))) }}
{{- $_ := set $source "optional" true }}
{{- $volumes = append $volumes . }}
{{- else }}
{{- $volumes = append $volumes (dict "name" .name "emptyDir" dict) }}
{{- end }}
{{- end }}
{{- $mounts := list }}
{{- range $node.volumeMounts }}
{{- if eq .name "rack" }}{{ $_ := unset . "readOnly" }}
{{- else if ne .name "config" }}
{{- $_ := unset . "mountPropagation" }}
{{- $mounts = append $mounts (printf "--%s-mount %s" (get $kinds .name | default "optional") (include "streambus.shellQuote" .mountPath)) }}
{{- end }}
{{- end }}

{{- $topics := list }}
{{- range .Values.topics }}
{{- $config := dict }}
{{- range $key, $value := .config }}{{ $_ := set $config $key (include "streambus.value" $value) }}{{ end }}
{{- $topics = append $topics (set (omit . "config") "config" $config) }}
{{- end }}
{{- /* Kubernetes turns $$ back into $. */}}
{{- $env := concat $node.env (list
    (dict "name" "RELEASE_STATEFULSETS" "value" (toJson $sets | replace "$" "$$"))
    (dict "name" "RELEASE_TOPICS" "value" (toJson $topics | replace "$" "$$"))) }}
{{- if .Values.sasl.secretName }}{{ $env = append $env (dict "name" "RELEASE_USERS_FILE" "value" "/etc/streambus/users/users") }}{{ end }}
# A hook, unlike Helm's lookup function, also sees the cluster under helm template and Argo CD.
apiVersion: v1
kind: ServiceAccount
{{ include "streambus.preflightMetadata" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "streambus.preflightMetadata" . }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get, list]}
  {{- if eq (((first $sets).spec.updateStrategy).type | default "") "OnDelete" }}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ range $sets }}{{ .metadata.name }}, {{ end }}], verbs: [patch]}
  {{- end }}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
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
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $preflight }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
spec:
  # The checks retry by themselves.
  backoffLimit: 0
  activeDeadlineSeconds: 1800
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{ include "streambus.hookLabels" . }}
      annotations: {{ merge dict .Values.hookPodAnnotations (dict "kubectl.kubernetes.io/default-container" "streambus") | toJson }}
    spec:
      {{- include "streambus.pod" . | nindent 6 }}
      restartPolicy: Never
      serviceAccountName: {{ $preflight }}
      initContainers:
        - resources: {{ toJson $resources }}
          {{- include "streambus.configContainer" . | nindent 10 }}
      containers:
        - name: streambus
          {{- include "streambus.container" . | nindent 10 }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{ toJson $resources }}
          command:
            - /bin/sh
            - -c
            - | {{- include "streambus.preflightScript" (dict "root" . "mounts" $mounts) | replace "$" "$$" | nindent 14 }}
          {{- with $node.envFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          env: {{- toYaml $env | nindent 12 }}
          volumeMounts: {{- toYaml $node.volumeMounts | nindent 12 }}
      volumes: {{- toYaml $volumes | nindent 8 }}
{{- end }}
