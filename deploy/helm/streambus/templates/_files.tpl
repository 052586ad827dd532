{{/* The files in /etc/streambus. None may depend on brokers.replicas, because any change restarts all nodes. */}}

{{- define "streambus.defaultLogDir" -}}
/var/lib/kafka/data/streambus
{{- end }}

{{/* server.properties has the properties that all nodes share. The pod template and start.sh set the rest in the environment. */}}
{{- define "streambus.properties" -}}
{{- $tls := include "streambus.tlsSecret" . -}}
log.dirs={{ include "streambus.defaultLogDir" . }}
admin.listener=0.0.0.0:8080
admin.hosts={{ concat (include "streambus.serviceHosts" . | fromYamlArray) .Values.admin.hosts | join "," }}
cluster.secret.file=/etc/streambus/cluster/secret
{{- if gt (int .Values.replicas) 1 }}
min.insync.replicas=2
{{- end }}
{{- if $tls }}
ssl.keystore.type=PEM
ssl.keystore.location=/etc/streambus/tls/{{ .Values.tls.keystore }}
ssl.truststore.type=PEM
ssl.truststore.location=/etc/streambus/tls/{{ .Values.tls.truststore }}
{{- if and .Values.admin.tls (not (include "streambus.adminKeystore" .)) }}
listener.name.admin.ssl.keystore.location=/etc/streambus/tls/{{ .Values.tls.keystore }}
{{- end }}
{{- if and (eq (include "streambus.adminScheme" .) "HTTPS") (include "streambus.anyMutualTLS" .) }}
# The kubelet's probes have no client certificate. The API still requires one.
listener.name.admin.ssl.client.auth=requested
{{- end }}
{{- end }}
{{- if .Values.schemaRegistry.enabled }}
schema.registry.listener=0.0.0.0:8081
{{- if and $tls .Values.schemaRegistry.tls (not (include "streambus.registryKeystore" .)) }}
listener.name.registry.ssl.keystore.location=/etc/streambus/tls/{{ .Values.tls.keystore }}
{{- end }}
{{- end }}
{{- if .Values.sasl.secretName }}
sasl.enabled.mechanisms={{ include "streambus.mechanisms" . }}
config.providers=directory
config.providers.directory.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
cluster.scram.users=${directory:/etc/streambus/users:users}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users={{ range $i, $user := .Values.sasl.superUsers }}{{ if $i }};{{ end }}User:{{ $user }}{{ end }}{{ range .Values.sasl.superGroups }};Group:{{ . }}{{ end }}
{{- end }}
{{- with include "streambus.loginProperties" . | trim }}{{ nindent 0 . }}{{ end }}
{{- with include "streambus.httpLoginProperties" . | trim }}{{ nindent 0 . }}{{ end }}
{{- if .Values.rack.enabled }}
replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector
{{- end }}
{{- with .Values.objectStore.url }}
remote.log.storage.url={{ . }}
{{- end }}
{{- if .Values.tieredStorage.enabled }}
remote.log.storage.system.enable=true
{{- end }}
{{- if .Values.backup.enabled }}
backup.enable=true
{{- end }}
{{- if .Values.backup.keySecretName }}
backup.key.file=/etc/streambus/backup/key
{{- end }}
{{- if .Values.backup.omitCredentials }}
backup.omit.credentials=true
{{- end }}
{{- range $key, $value := .Values.config }}
{{- if and (eq $key "config.providers") $.Values.sasl.secretName }}
{{- /* cluster.scram.users needs the chart's provider. */}}
{{- $value = printf "directory,%v" $value | nospace | splitList "," | compact | uniq | join "," }}
{{- end }}
{{ $key }}={{ include "streambus.value" $value | replace "\r" "\\r" | replace "\n" "\\n" }}
{{- end }}
{{- end }}

{{/* start.sh adds the settings that depend on the pod's ordinal or machine, and runs its arguments. */}}
{{- define "streambus.startScript" -}}
set -eu
{{- if .Values.rack.enabled }}
KAFKA_BROKER_RACK=$(cat /etc/streambus/rack/name)
export KAFKA_BROKER_RACK
{{- end }}
{{- $firstBrokerOnly := .Values.replicas }}
{{- if include "streambus.dedicated" . }}
{{- $firstBrokerOnly = 0 }}
if [ "$KAFKA_NODE_ID" -ge {{ include "streambus.firstController" . }} ]; then
  export KAFKA_PROCESS_ROLES=controller
  export KAFKA_LISTENERS=CONTROLLER://:9093
  export KAFKA_ADVERTISED_LISTENERS="CONTROLLER://$POD_NAME.{{ include "streambus.controllerDomain" . }}:9093"
  exec "$@"
fi
{{- end }}
if [ "$KAFKA_NODE_ID" -ge {{ $firstBrokerOnly }} ]; then
  export KAFKA_PROCESS_ROLES=broker
  export KAFKA_LISTENERS="${KAFKA_LISTENERS%,CONTROLLER:*}"
  export KAFKA_CLUSTER_LISTENER=0.0.0.0:9093
  export KAFKA_CLUSTER_ADVERTISED_LISTENER="$POD_NAME.{{ include "streambus.domain" . }}:9093"
fi
{{- include "streambus.listenerVariables" . }}
{{- with .Values.external.brokers }}{{ if .enabled }}
host="{{ .host | replace "{id}" "${KAFKA_NODE_ID}" | default "$HOST_IP" }}"
case "$host" in *:*) host="[$host]" ;; esac
port={{ if eq .type "NodePort" }}$(({{ .port }} + KAFKA_NODE_ID)){{ else }}{{ .port }}{{ end }}
export KAFKA_ADVERTISED_LISTENERS="$KAFKA_ADVERTISED_LISTENERS,EXTERNAL://$host:$port"
{{- end }}{{ end }}
exec "$@"
{{- end }}

{{/* cli.sh is for administrators: kubectl exec POD -- sh /etc/streambus/cli.sh cluster health */}}
{{- define "streambus.cliScript" -}}
{{ include "streambus.cli" . }}
{{- if include "streambus.clientSASL" . }}
if [ -z "$STREAMBUS_SASL_PASSWORD" ] || cli topic list --timeout 5s 2>&1 >/dev/null </dev/null | grep -q SASL_AUTHENTICATION_FAILED; then
  use_cluster_secret && echo "warning: the Secret has no valid password for the first super user, so the cluster secret is used" >&2
fi
{{- else if .Values.sasl.secretName }}
use_cluster_secret || true
{{- end }}
cli "$@"
{{- end }}
