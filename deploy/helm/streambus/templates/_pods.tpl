{{/* Pod settings of both nodes and hooks. */}}
{{- define "streambus.pod" -}}
# A Service named kafka would otherwise set KAFKA_PORT, which reads as a broker property.
enableServiceLinks: false
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "streambus.container" -}}
image: "{{ .Values.image.repository }}{{ with .Values.image.digest }}@{{ . }}{{ else }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ end }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The Secrets that a client needs, by their directory in /etc/streambus. */}}
{{- define "streambus.clientSecrets" -}}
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

{{/* Defines the shell function cli, which runs a streambus command as the first super user. */}}
{{- define "streambus.cli" -}}
set -eu
{{- $user := first .Values.sasl.superUsers | default "" }}
{{- if .Values.sasl.secretName }}
user={{ include "streambus.shellQuote" $user }}
{{ .Files.Get "files/password.sh" | trim }}
{{- end }}
cli() {
  streambus "$@" -b {{ range $i := until (int .Values.replicas) }}{{ if $i }},{{ end }}{{ include "streambus.name" $ }}-{{ $i }}.{{ include "streambus.domain" $ }}:9092{{ end }}
  {{- if include "streambus.tlsSecret" . }} --tls-ca /etc/streambus/tls/{{ .Values.tls.truststore }}
  {{- if include "streambus.mutualTLS" . }} --tls-cert /etc/streambus/tls/{{ .Values.tls.keystore }} --tls-key /etc/streambus/tls/{{ .Values.tls.keystore }}{{ end }}
  {{- end }}
  {{- if .Values.sasl.secretName }} --sasl-mechanism SCRAM-SHA-512 --sasl-user "$user"{{ end }}
}
{{- end }}

{{/* Hook pods must not match streambus.selector, or Services and the disruption budget would count them as nodes. */}}
{{- define "streambus.hookSelector" -}}
app.kubernetes.io/name: streambus-hook
app.kubernetes.io/instance: {{ .Release.Name }}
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
spec:
  backoffLimit: {{ .retries }}
  activeDeadlineSeconds: 1800
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{- include "streambus.hookSelector" .root | nindent 8 }}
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
            - | {{- printf "%s\n%s" (include "streambus.cli" .root) (trim .script) | replace "$" "$$" | nindent 14 }}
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
