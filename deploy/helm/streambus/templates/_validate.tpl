{{/* Rules that span several values, and so are not in values.schema.json. */}}
{{- define "streambus.validate" -}}
{{- $v := .Values }}
{{- include "streambus.validateListeners" . }}
{{- if $v.serviceMonitor.enabled }}{{ include "streambus.validateScrapeLogin" . }}{{ end }}
{{- if include "streambus.dedicated" . }}
{{- if lt (int $v.brokers.replicas) (include "streambus.minBrokers" . | int) }}
{{- fail (printf "with controllers.dedicated, brokers.replicas is the number of brokers: set it to at least %s" (include "streambus.minBrokers" .)) }}
{{- end }}
{{- else }}
{{- range $key, $value := $v.controllers }}{{ if $value }}{{ fail (printf "controllers.%s needs controllers.dedicated=true" $key) }}{{ end }}{{ end }}
{{- end }}
{{- if and $v.updateStrategy ($v.operator).enabled }}
{{- fail "remove updateStrategy: with operator.enabled, the operator restarts the pods" }}
{{- end }}
{{- if (($v.updateStrategy).rollingUpdate).partition }}
{{- if ($v.maintenance).enabled }}{{ fail "remove updateStrategy.rollingUpdate.partition: maintenance must replace all pods" }}{{ end }}
{{- end }}
{{- if and (eq ($v.podAntiAffinity | default "") "required") (or $v.affinity ($v.controllers).affinity) }}
{{- fail "affinity replaces podAntiAffinity=required: put the rule into affinity" }}
{{- end }}
{{- range list "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" "app.kubernetes.io/managed-by" "helm.sh/chart" }}
{{- if hasKey ($v.commonLabels | default dict) . }}{{ fail (printf "remove %s from commonLabels: the chart sets it" .) }}{{ end }}
{{- end }}
{{- range $key, $service := dict "gateway" $v.external.gateway "brokers" $v.external.brokers }}
{{- if and .loadBalancerClass (ne .type "LoadBalancer") }}{{ fail (printf "external.%s.loadBalancerClass needs the type LoadBalancer" $key) }}{{ end }}
{{- if and .externalTrafficPolicy (eq .type "ClusterIP") }}{{ fail (printf "external.%s.externalTrafficPolicy needs the type LoadBalancer or NodePort" $key) }}{{ end }}
{{- end }}
{{- if and $v.external.gateway.enabled (not $v.external.gateway.host) }}
{{- fail "set external.gateway.host to the name or IP address that clients connect to" }}
{{- end }}
{{- with $v.external.brokers }}
{{- if and .enabled (ne .type "NodePort") (not (contains "{id}" .host)) }}
{{- fail "external.brokers.host must contain {id}, as in kafka-{id}.example.com" }}
{{- end }}
{{- if and .enabled (not .host) $v.tls.certManager.enabled }}
{{- fail "set external.brokers.host: the certificate cannot list the IP addresses of Kubernetes nodes" }}
{{- end }}
{{- end }}
{{- $types := list $v.service.type $v.admin.service.type }}
{{- range $key, $defaultPort := dict "gateway" 9094 "brokers" 9095 }}
{{- with get $v.external $key }}{{ if .enabled }}
{{- $types = append $types .type }}
{{- if and (eq .type "NodePort") (eq (int .port) $defaultPort) }}
{{- fail (printf "set external.%s.port to a node port, usually from 30000 to 32767" $key) }}
{{- end }}
{{- end }}{{ end }}
{{- end }}
{{- if and $v.external.loadBalancerSourceRanges (has "NodePort" $types) }}
{{- fail "external.loadBalancerSourceRanges cannot restrict a NodePort Service: use the type LoadBalancer, or a firewall instead" }}
{{- end }}
{{- if and $v.tls.certManager.issuerRef (not (include "streambus.tlsSecret" .)) }}
{{- fail "tls.certManager.issuerRef needs tls.certManager.enabled=true" }}
{{- end }}
{{- if and (or $v.networkPolicy.clients $v.networkPolicy.admin) (not $v.networkPolicy.enabled) }}
{{- fail "networkPolicy.clients and networkPolicy.admin need networkPolicy.enabled=true" }}
{{- end }}
{{- if and (or $v.tieredStorage.enabled $v.backup.enabled) (not (or $v.objectStore.url (hasKey $v.config "remote.log.storage.url"))) }}
{{- fail "tiered storage and backup need objectStore.url" }}
{{- end }}
{{- if and $v.backup.enabled (not (or $v.backup.keySecretName $v.backup.omitCredentials (hasKey $v.config "backup.key.file") (hasKey $v.config "backup.omit.credentials"))) }}
{{- fail "an unencrypted backup omits SCRAM users and other credentials: set backup.keySecretName, or backup.omitCredentials=true to back up without them" }}
{{- end }}
{{- if and $v.backup.keySecretName $v.backup.omitCredentials }}
{{- fail "backup.omitCredentials is for backups without a key: remove it, or remove backup.keySecretName" }}
{{- end }}
{{- if not (or $v.preflight.enabled $v.clusterSecret.secretName) }}
{{- fail "preflight.enabled=false needs clusterSecret.secretName" }}
{{- end }}
{{- if and $v.rack.enabled (not (include "streambus.serviceAccount" .)) }}
{{- fail "rack.enabled grants the pods read access to Kubernetes nodes: set serviceAccount.create=true or serviceAccount.name" }}
{{- end }}
{{- if and $v.serviceAccount.annotations (not $v.serviceAccount.create) }}
{{- fail "serviceAccount.annotations needs serviceAccount.create=true" }}
{{- end }}
{{- if and $v.acls (not (or $v.sasl.secretName (hasKey $v.config "authorizer.class.name"))) }}
{{- fail "acls need an authorizer: set sasl.secretName" }}
{{- end }}
{{- if and (or ($v.oidc).issuerUrl ($v.ldap).urls) (not (and $v.sasl.secretName (include "streambus.tlsSecret" .))) }}
{{- fail "oidc and ldap need sasl.secretName and TLS" }}
{{- end }}
{{- with $v.oidc }}
{{- if and (or .issuerUrl .clientId .redirectUrl .audience) (not (and .issuerUrl .clientId .redirectUrl)) }}
{{- fail "set oidc.issuerUrl, oidc.clientId and oidc.redirectUrl together" }}
{{- end }}
{{- if and .otherIssuers (not .audience) }}
{{- fail "oidc.otherIssuers needs oidc.audience" }}
{{- end }}
{{- end }}
{{- with $v.ldap }}
{{- if or (ne (empty .urls) (empty .userBase)) (ne (empty .bindDn) (empty .secretName)) }}
{{- fail "set ldap.urls together with ldap.userBase, and ldap.bindDn together with ldap.secretName" }}
{{- end }}
{{- end }}
{{- if hasKey $v.config "schema.registry.listener" }}
{{- fail "replace schema.registry.listener in config with schemaRegistry.enabled, which also creates the Service" }}
{{- end }}
{{- with get $v.config "metadata.log.dir" }}
{{- $dir := printf "%s/" (clean (toString .)) }}
{{- $mounted := hasPrefix "/var/lib/kafka/data/" $dir }}
{{- range $mount := $v.extraVolumeMounts }}
{{- range $v.extraVolumes }}
{{- if and (eq .name $mount.name) (hasPrefix (printf "%s/" (clean $mount.mountPath)) $dir) }}
{{- $mounted = not (or (hasKey . "emptyDir") (hasKey . "ephemeral")) }}
{{- end }}
{{- end }}
{{- end }}
{{- if not $mounted }}
{{- fail "metadata.log.dir in config is not on a persistent volume, so the metadata would be lost with the pod: remove it" }}
{{- end }}
{{- end }}
{{- range $v.topics }}
{{- if gt (int .replicationFactor) (int (include "streambus.nodeCount" $)) }}
{{- fail (printf "topic %s: replicationFactor exceeds the number of brokers" .name) }}
{{- end }}
{{- end }}
{{- end }}
