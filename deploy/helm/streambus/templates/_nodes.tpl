{{/* The Secrets that a node mounts, by their directory in /etc/streambus. */}}
{{- define "streambus.nodeSecrets" -}}
{{- $secrets := include "streambus.clientSecrets" . | fromYaml }}
{{- with .Values.backup.keySecretName }}{{ $_ := set $secrets "backup" . }}{{ end }}
{{- range $dir := list "oidc" "ldap" }}{{ with get $.Values $dir }}
{{- with .secretName }}{{ $_ := set $secrets $dir . }}{{ end }}
{{- with .caSecretName }}{{ $_ := set $secrets (print $dir "-ca") . }}{{ end }}
{{- end }}{{ end }}
{{- toYaml $secrets }}
{{- end }}

{{/*
The init container that writes the files of /etc/streambus. Their text is part of the pod template, and so of the StatefulSet's
revision. A ConfigMap would change under the pods that a rollout has not reached, or be pruned while they still need it.
*/}}
{{- define "streambus.configContainer" -}}
name: config
{{ include "streambus.container" . }}
command:
  - /bin/sh
  - -ec
  - |
    cd /etc/streambus
    printf '%s\n' "$SERVER_PROPERTIES" >server.properties
    printf '%s\n' "$START_SH" >start.sh
    printf '%s\n' "$CLI_SH" >cli.sh
env:
  {{- range $variable, $file := dict "SERVER_PROPERTIES" "properties" "START_SH" "startScript" "CLI_SH" "cliScript" }}
  {{- /* Kubernetes turns $$ back into $. */}}
  - {name: {{ $variable }}, value: {{ include (print "streambus." $file) $ | replace "$" "$$" | toJson }}}
  {{- end }}
volumeMounts:
  - {name: config, mountPath: /etc/streambus}
{{- end }}

{{/* The environment of a node, before start.sh adapts it to the node's role. */}}
{{- define "streambus.nodeEnvironment" -}}
{{- $listeners := include "streambus.listeners" . | fromYamlArray }}
{{- $advertised := list }}
{{- range $listeners }}
{{- if eq .name "gateway" }}
{{- $advertised = append $advertised (printf "GATEWAY://%s:%d" $.Values.external.gateway.host (int $.Values.external.gateway.port)) }}
{{- else if ne .name "external" }}
{{- $advertised = append $advertised (printf "%s://$(POD_NAME).%s:%d" (upper .name) (include "streambus.domain" $) (int .port)) }}
{{- end }}
{{- end }}
{{- if or .Values.objectStore.secretName .Values.extraEnvFrom }}
envFrom:
  {{- with .Values.objectStore.secretName }}
  - secretRef: {name: {{ quote . }}}
  {{- end }}
  {{- with .Values.extraEnvFrom }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}
env:
  - name: POD_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  {{- if and .Values.external.brokers.enabled (not .Values.external.brokers.host) }}
  - name: HOST_IP
    valueFrom: {fieldRef: {fieldPath: status.hostIP}}
  {{- end }}
  - name: KAFKA_NODE_ID
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
  - name: KAFKA_PROCESS_ROLES
    value: broker,controller
  - name: KAFKA_LISTENERS
    value: {{ range $listeners }}{{ upper .name }}://:{{ .port }},{{ end }}CONTROLLER://:9093
  - name: KAFKA_ADVERTISED_LISTENERS
    value: {{ join "," $advertised }}
  - name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP
    value: {{ range $listeners }}{{ upper .name }}:{{ .protocol }},{{ end }}CONTROLLER:PLAINTEXT
  - name: KAFKA_INTER_BROKER_LISTENER_NAME
    value: CLIENTS
  - name: KAFKA_CONTROLLER_LISTENER_NAMES
    value: CONTROLLER
  - name: KAFKA_CONTROLLER_QUORUM_VOTERS
    value: {{ include "streambus.voters" . }}
  {{- with .Values.extraEnv }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{/* The spec of a node's pod. Takes root, selector, and controller if it is a dedicated one. */}}
{{- define "streambus.nodePod" -}}
{{- $selector := .selector }}
{{- $broker := not .controller }}
{{- $own := ternary dict .root.Values.controllers $broker }}
{{- with .root }}
{{- $secrets := include "streambus.nodeSecrets" . | fromYaml }}
{{- $resources := $own.resources | default .Values.resources }}
{{- $rack := .Values.rack.enabled }}
{{- $pod := include "streambus.pod" . | fromYaml }}
{{- range $key, $value := pick $own "nodeSelector" "tolerations" }}{{ if $value }}{{ $_ := set $pod $key $value }}{{ end }}{{ end }}
{{- toYaml $pod }}
terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
automountServiceAccountToken: false
{{- with include "streambus.serviceAccount" . }}
serviceAccountName: {{ . }}
{{- end }}
{{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) }}
affinity:
  {{- if or $own.affinity .Values.affinity }}
  {{- $own.affinity | default .Values.affinity | toYaml | nindent 2 }}
  {{- else if eq (.Values.podAntiAffinity | default "") "required" }}
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $apart }}]
  {{- else }}
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $apart }}}]
  {{- end }}
topologySpreadConstraints:
  {{- if and .Values.topologySpreadConstraints $broker }}
  {{- toYaml .Values.topologySpreadConstraints | nindent 2 }}
  {{- else }}
  - topologyKey: {{ .Values.rack.nodeLabel }}
    maxSkew: 1
    whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" .Values.rack.enabled }}
    labelSelector: {matchLabels: {{ toJson $selector }}}
  {{- end }}
initContainers:
  {{- if $rack }}
  - name: rack
    {{- include "streambus.container" . | nindent 4 }}
    command: [/bin/sh, -c, 'streambus kubernetes node-label "$NODE_NAME" {{ .Values.rack.nodeLabel }} >/etc/streambus/rack/name']
    env:
      - name: NODE_NAME
        valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
    resources: {{ toJson $resources }}
    volumeMounts:
      - {name: rack, mountPath: /etc/streambus/rack}
      - {name: api-access, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
  {{- end }}
  - resources: {{ toJson $resources }}
    {{- include "streambus.configContainer" . | nindent 4 }}
  {{- with .Values.initContainers }}{{ toYaml . | nindent 2 }}{{ end }}
containers:
  - name: streambus
    {{- include "streambus.container" . | nindent 4 }}
    {{- if (.Values.maintenance).enabled }}
    command: [/bin/sh, -c, 'echo "maintenance.enabled is set: StreamBus is not running"; trap "exit 0" TERM; sleep 2147483647 & wait']
    {{- else }}
    command: [/bin/sh, /etc/streambus/start.sh, streambus, serve, --config, /etc/streambus/server.properties]
    {{- $scheme := include "streambus.adminScheme" . }}
    {{- $alive := dict "path" "/healthz" "port" "admin" "scheme" $scheme }}
    {{- $ready := dict "path" "/readyz?caught-up" "port" "admin" "scheme" $scheme }}
    startupProbe: {{ include "streambus.override" (list (dict "httpGet" $alive "periodSeconds" 2 "failureThreshold" 900) .Values.startupProbe) }}
    livenessProbe: {{ include "streambus.override" (list (dict "httpGet" $alive "periodSeconds" 10 "timeoutSeconds" 5 "failureThreshold" 12) .Values.livenessProbe) }}
    # A rollout or an eviction continues only when the restarted node is back in all its ISRs.
    readinessProbe: {{ include "streambus.override" (list (dict "httpGet" $ready "periodSeconds" 5 "timeoutSeconds" 5) .Values.readinessProbe) }}
    {{- end }}
    {{- include "streambus.nodeEnvironment" . | trim | nindent 4 }}
    ports:
      - {name: cluster, containerPort: 9093}
      - {name: admin, containerPort: 8080}
      {{- if $broker }}
      {{- range include "streambus.listeners" . | fromYamlArray }}
      - {name: {{ ternary "kafka" .name (eq .name "clients") | quote }}, containerPort: {{ .port }}}
      {{- end }}
      {{- if .Values.schemaRegistry.enabled }}
      - {name: registry, containerPort: 8081}
      {{- end }}
      {{- end }}
    resources: {{ toJson $resources }}
    volumeMounts:
      - {name: data, mountPath: /var/lib/kafka/data}
      {{- range list "server.properties" "start.sh" "cli.sh" }}
      - {name: config, mountPath: /etc/streambus/{{ . }}, subPath: {{ . }}, readOnly: true}
      {{- end }}
      {{- range $dir, $_ := $secrets }}
      - {name: {{ $dir }}, mountPath: /etc/streambus/{{ $dir }}, readOnly: true}
      {{- end }}
      {{- if $rack }}
      - {name: rack, mountPath: /etc/streambus/rack, readOnly: true}
      {{- end }}
      {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 6 }}{{ end }}
  {{- with .Values.sidecars }}{{ toYaml . | nindent 2 }}{{ end }}
volumes:
  - {name: config, emptyDir: {}}
  {{- range $dir, $secret := $secrets }}
  - name: {{ $dir }}
    secret: {secretName: {{ quote $secret }}, defaultMode: 0440}
  {{- end }}
  {{- if $rack }}
  - {name: rack, emptyDir: {}}
  # Only the init container gets a Kubernetes API token.
  - name: api-access
    projected:
      sources:
        - serviceAccountToken: {path: token}
        - configMap: {name: kube-root-ca.crt}
        - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
  {{- end }}
  {{- with .Values.extraVolumes }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}
{{- end }}

{{/* A StatefulSet. Takes root, and controller for that of the dedicated controllers. */}}
{{- define "streambus.statefulSet" -}}
{{- $controller := .controller }}
{{- with .root }}
{{- $selector := include (ternary "streambus.controllerSelector" "streambus.selector" $controller) . | fromYaml }}
{{- $maintenance := ternary (dict "streambus.io/maintenance" "true") dict ((.Values.maintenance).enabled | default false) }}
{{- $labels := merge dict $selector (include "streambus.labels" . | fromYaml) .Values.podLabels }}
{{- $annotations := merge dict $maintenance .Values.podAnnotations (dict "kubectl.kubernetes.io/default-container" "streambus") }}
{{- $_ := set $annotations "streambus.io/log-dirs" (get .Values.config "log.dirs" | default (include "streambus.defaultLogDir" .) | toString) }}
{{- $pod := include "streambus.nodePod" (dict "root" . "selector" $selector "controller" $controller) }}
{{- $storage := .Values.storage }}
{{- if $controller }}{{ $storage = merge dict (.Values.controllers.storage | default dict) (dict "size" "10Gi") $storage }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include (ternary "streambus.controllerName" "streambus.name" $controller) . }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
  annotations: {{ merge dict $maintenance (.Values.statefulSetAnnotations | default dict) | toJson }}
spec:
  {{- if $controller }}
  replicas: {{ .Values.replicas }}
  ordinals: {start: {{ include "streambus.firstController" . }}}
  serviceName: {{ include "streambus.name" . }}-controllers
  {{- else }}
  replicas: {{ include "streambus.nodeCount" . }}
  serviceName: {{ include "streambus.name" . }}-nodes
  {{- end }}
  # Bootstrap needs all voters running. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  {{- if or (.Values.operator).enabled (eq ((.Values.updateStrategy).type | default "") "OnDelete") }}
  # The preflight removes the default of rollingUpdate, which Kubernetes rejects beside OnDelete.
  updateStrategy: {type: OnDelete}
  {{- else if .Values.updateStrategy }}
  # Without a partition, Kubernetes would recreate deleted pods with the old revision, so maintenance could neither start nor end.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: {{ (.Values.updateStrategy.rollingUpdate).partition | int }}}}
  {{- end }}
  {{- with .Values.minReadySeconds }}
  minReadySeconds: {{ . }}
  {{- end }}
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- toYaml $labels | nindent 8 }}
      {{- /* The preflight compares the checksum to find the pods that an upgrade replaces. */}}
      annotations: {{- set $annotations "streambus.io/template-checksum" (list $labels $annotations (fromYaml $pod) | toJson | sha256sum) | toYaml | nindent 8 }}
    spec: {{- $pod | nindent 6 }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- range $key, $value := pick $storage "annotations" "labels" }}{{ if $value }}
        {{ $key }}: {{ toJson $value }}
        {{- end }}{{ end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $storage.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $storage.size }}
{{- end }}
{{- end }}

{{/* Not empty if the deployed release is in maintenance. helm template cannot see that. */}}
{{- define "streambus.wasInMaintenance" -}}
{{ if .Release.IsUpgrade }}{{ lookup "apps/v1" "StatefulSet" .Release.Namespace (include "streambus.name" .) | dig "metadata" "annotations" "streambus.io/maintenance" "" }}{{ end }}
{{- end }}
