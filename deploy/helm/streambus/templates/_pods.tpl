{{/* Pod settings of both nodes and hooks. */}}
{{- define "streambus.pod" -}}
# A Service named kafka would otherwise set KAFKA_PORT, which reads as a broker property.
enableServiceLinks: false
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not .Values.openShift }}{{ $context = merge $context (dict "runAsUser" 1000 "runAsGroup" 1000 "fsGroup" 1000) }}{{ end }}
securityContext: {{ include "streambus.override" (list $context .Values.podSecurityContext) }}
{{- end }}

{{- define "streambus.containerSecurityContext" -}}
{{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
securityContext: {{ include "streambus.override" (list $context .Values.containerSecurityContext) }}
{{- end }}

{{- define "streambus.container" -}}
image: "{{ .Values.image.repository }}{{ with .Values.image.digest }}@{{ . }}{{ else }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ end }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{ include "streambus.containerSecurityContext" . }}
{{- end }}

{{/* Takes a list of two maps, and prints the first as JSON, with the keys of the second replacing its own. Unlike merge, it keeps false and 0. */}}
{{- define "streambus.override" -}}
{{- $result := first . }}
{{- range $key, $value := last . }}{{ $_ := set $result $key $value }}{{ end }}
{{- toJson $result }}
{{- end }}

{{/* The Secrets that a client needs, by their directory in /etc/streambus. */}}
{{- define "streambus.clientSecrets" -}}
cluster: {{ include "streambus.clusterSecret" . | quote }}
{{- with include "streambus.tlsSecret" . }}
tls: {{ quote . }}
{{- end }}
{{- with .Values.sasl.secretName }}
users: {{ quote . }}
{{- end }}
{{- end }}

{{/* One word of a shell command. */}}
{{- define "streambus.shellQuote" -}}
'{{ replace "'" `'\''` . }}'
{{- end }}

{{/* Defines the shell function cli, which runs a streambus command as the first super user, or without a login if port 9092 has no SASL. */}}
{{- define "streambus.cli" -}}
set -eu
{{- if include "streambus.clientSASL" . }}
user={{ first .Values.sasl.superUsers | default "" | include "streambus.shellQuote" }}
{{ .Files.Get "files/password.sh" | trim }}
mechanism=SCRAM-SHA-512
{{- else if .Values.sasl.secretName }}
export STREAMBUS_SASL_PASSWORD=
mechanism=
{{- end }}
{{- if .Values.sasl.secretName }}
use_cluster_secret() {
  [ -s /etc/streambus/cluster/secret ] || return
  mechanism=STREAMBUS-NODE
  user=node
  STREAMBUS_SASL_PASSWORD=$(cat /etc/streambus/cluster/secret)
}
{{- end }}
cli() {
  streambus "$@" -b {{ include "streambus.bootstrap" . }}
  {{- if include "streambus.clientTLS" . }} --tls-ca /etc/streambus/tls/{{ .Values.tls.truststore }}
  {{- if include "streambus.mutualTLS" . }} --tls-cert /etc/streambus/tls/{{ .Values.tls.keystore }} --tls-key /etc/streambus/tls/{{ .Values.tls.keystore }}{{ end }}
  {{- end }}
  {{- if .Values.sasl.secretName }} ${mechanism:+--sasl-mechanism "$mechanism" --sasl-user "$user"}{{ end }}
}
{{- end }}

{{/* Hooks use the cluster secret, so that no change of users or super users can block an upgrade. */}}
{{- define "streambus.hookCLI" -}}
{{ include "streambus.cli" . }}
{{- if .Values.sasl.secretName }}
use_cluster_secret || true
{{- end }}
{{- end }}

{{/* Hook pods must not match streambus.selector, or Services and the disruption budget would count them as nodes. */}}
{{- define "streambus.hookSelector" -}}
app.kubernetes.io/name: {{ include "streambus.app" . }}-hook
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "streambus.hookLabels" -}}
{{ merge (include "streambus.hookSelector" . | fromYaml) (.Values.commonLabels | default dict) | toJson }}
{{- end }}

{{/* A hook Job. Takes root, name, events, retries, script, and optionally serviceAccount. */}}
{{- define "streambus.hookJob" -}}
{{- $secrets := include "streambus.clientSecrets" .root | fromYaml -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .name }}
  labels: {{- include "streambus.labels" .root | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .events }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: {{ .retries }}
  activeDeadlineSeconds: 1800
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{ include "streambus.hookLabels" .root }}
      annotations: {{ toJson .root.Values.hookPodAnnotations }}
    spec:
      {{- include "streambus.pod" .root | nindent 6 }}
      restartPolicy: Never
      {{- with .serviceAccount }}
      serviceAccountName: {{ . }}
      {{- else }}
      automountServiceAccountToken: false
      {{- end }}
      containers:
        - name: hook
          {{- include "streambus.container" .root | nindent 10 }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {requests: {cpu: 50m, memory: 64Mi}, limits: {cpu: "1", memory: 256Mi}}
          # Kubernetes turns $$ back into $.
          command:
            - /bin/sh
            - -c
            - | {{- printf "%s\n%s" (include "streambus.hookCLI" .root) (trim .script) | replace "$" "$$" | nindent 14 }}
          volumeMounts:
            {{- range $dir, $_ := $secrets }}
            - {name: {{ $dir }}, mountPath: /etc/streambus/{{ $dir }}, readOnly: true}
            {{- end }}
      volumes:
        {{- range $dir, $secret := $secrets }}
        # Before an installation, the Secret may not have been issued yet.
        - {name: {{ $dir }}, secret: {secretName: {{ quote $secret }}, defaultMode: 0440, optional: {{ hasPrefix "pre-" $.events }}}}
        {{- end }}
{{- end }}
