apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "streambus.name" . }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
data:
  # What is the same on all nodes. The StatefulSet sets the rest in the environment.
  server.properties: |
    log.dirs=/var/lib/kafka/data/streambus
    admin.listener=0.0.0.0:8080
    cluster.secret.file=/etc/streambus/cluster/secret
    {{- if gt (int .Values.replicas) 1 }}
    default.replication.factor=3
    min.insync.replicas=2
    {{- end }}
    {{- if .Values.tls.secretName }}
    ssl.keystore.type=PEM
    ssl.keystore.location=/etc/streambus/tls/{{ .Values.tls.keystore }}
    ssl.truststore.type=PEM
    ssl.truststore.location=/etc/streambus/tls/{{ .Values.tls.truststore }}
    {{- end }}
    {{- if .Values.sasl.secretName }}
    sasl.enabled.mechanisms=SCRAM-SHA-512
    config.providers=directory
    config.providers.directory.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
    cluster.scram.users=${directory:/etc/streambus/users:users}
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    super.users={{ range $i, $user := .Values.sasl.superUsers }}{{ if $i }};{{ end }}User:{{ $user }}{{ end }}
    {{- end }}
    {{- range $key, $value := .Values.config }}
    {{ $key }}={{ if kindIs "float64" $value }}{{ int64 $value }}{{ else }}{{ $value | toString | replace "\n" "\\n" }}{{ end }}
    {{- end }}
