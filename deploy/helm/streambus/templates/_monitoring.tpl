{{- define "streambus.metricsCluster" -}}
{{ .Values.serviceMonitor.cluster | default (printf "%s/%s" .Release.Namespace (include "streambus.name" .)) }}
{{- end }}

{{/*
The ServiceMonitor's scrape jobs, as a YAML list: the query parameters, and the relabelings that the job's dashboards and alerts need.
Each has its own label `job`, because all of them have the series `up` and `process_*`.
*/}}
{{- define "streambus.scrapeJobs" -}}
{{- $cluster := include "streambus.metricsCluster" . }}
{{- $names := .Values.serviceMonitor.names | default "" }}
{{- /* Strimzi names the pods of the cluster NAME NAME-kafka-N. */}}
{{- $strimziCluster := include "streambus.name" . | trimSuffix "-kafka" }}
- job: streambus
  {{- if eq $names "strimzi" }}
  relabelings:
    - {action: replace, targetLabel: strimzi_io_cluster, replacement: {{ quote $strimziCluster }}}
  {{- end }}
  # kafka_exporter's series move between nodes. Without the node's labels they stay the same series, as they do in kafka_exporter.
  # Those of "(other)" exist on several nodes at once.
  metricRelabelings:
    - {action: replace, sourceLabels: [__name__, consumergroup, topic], regex: 'kafka_[a-z_]+;[^(]*', targetLabel: instance, replacement: {{ quote $cluster }}}
    {{- range list "pod" "service" }}
    - {action: replace, sourceLabels: [__name__, consumergroup, topic], regex: 'kafka_[a-z_]+;[^(]*', targetLabel: {{ . }}, replacement: ""}
    {{- end }}
{{- if eq $names "strimzi" }}
- job: kafka
  params: {names: [strimzi]}
  relabelings:
    - {action: replace, targetLabel: strimzi_io_cluster, replacement: {{ quote $strimziCluster }}}
    - {action: replace, targetLabel: strimzi_io_name, replacement: {{ printf "%s-kafka" $strimziCluster | quote }}}
    - {action: replace, targetLabel: container, replacement: kafka}
    - {action: replace, targetLabel: kubernetes_pod_name, sourceLabels: [__meta_kubernetes_pod_name]}
    - {action: replace, targetLabel: node_name, sourceLabels: [__meta_kubernetes_pod_node_name]}
    - {action: replace, targetLabel: node_ip, sourceLabels: [__meta_kubernetes_pod_host_ip]}
{{- else if eq $names "confluent" }}
{{- range list "broker" "controller" }}
- job: kafka-{{ . }}
  params: {names: [confluent], role: [{{ . }}]}
  relabelings:
    - {action: replace, targetLabel: env, replacement: {{ quote $cluster }}}
    - {action: replace, targetLabel: hostname, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- end }}
{{- end }}

{{/*
Not empty if a node requires a login for /metrics. A dedicated controller does not know whether the brokers' TLS listeners
require client certificates, so it assumes that they do.
*/}}
{{- define "streambus.metricsNeedLogin" -}}
{{- $chosen := get .Values.config "admin.metrics.authentication" | toString }}
{{- if $chosen }}{{ if ne $chosen "none" }}true{{ end }}
{{- else if or .Values.sasl.secretName (get .Values.config "authorizer.class.name") (include "streambus.anyMutualTLS" .) }}true
{{- else if include "streambus.dedicated" . }}{{ range include "streambus.listeners" . | fromYamlArray }}{{ if .tls }}true{{ end }}{{ end }}
{{- end }}
{{- end }}

{{/* Rejects a ServiceMonitor whose scrapes the nodes would reject. */}}
{{- define "streambus.validateScrapeLogin" -}}
{{- if include "streambus.metricsNeedLogin" . }}
{{- $monitor := .Values.serviceMonitor }}
{{- $password := and $monitor.basicAuth (ne (toString .Values.admin.passwordLogin) "false") }}
{{- $open := "or open /metrics to anyone with admin.metrics.authentication: none in config" }}
{{- if ne (include "streambus.adminScheme" .) "HTTPS" }}
{{- fail (printf "serviceMonitor: /metrics needs a login, which needs HTTPS. Enable tls and admin.tls, %s" $open) }}
{{- else if not (or $password ($monitor.tlsConfig).cert ($monitor.tlsConfig).certFile) }}
{{- fail (printf "serviceMonitor: /metrics needs a user with DESCRIBE on the cluster. Set serviceMonitor.basicAuth (needs admin.passwordLogin) or a client certificate in serviceMonitor.tlsConfig, %s" $open) }}
{{- end }}
{{- end }}
{{- end }}

{{/* The label matchers that limit the alerts to this release. Empty if the chart does not know how it is scraped. */}}
{{- define "streambus.alertSelector" -}}
{{- if .Values.prometheusRule.selector }}
{{- .Values.prometheusRule.selector }}
{{- else if .Values.serviceMonitor.enabled }}
{{- $services := ternary "nodes|controllers" "nodes|controllers|operator" (empty (.Values.operator).enabled) }}
{{- printf "namespace=%q, service=~\"%s-(%s)\"" .Release.Namespace (include "streambus.name" .) $services }}
{{- end }}
{{- end }}

{{/* Given a PromQL expression and label matchers, adds them to each StreamBus metric. A quoted string is one token, so it stays as it is. */}}
{{- define "streambus.withSelector" -}}
{{- range regexFindAll `(?s)"(\\.|[^"\\])*"|'(\\.|[^'\\])*'|[\w:]+(\s*\{)?|.` (first .) -1 }}
{{- if regexMatch `^(up|streambus_\w+)$` . }}{{ printf "%s{%s}" . (last $) }}
{{- else if regexMatch `^(up|streambus_\w+)\s*\{$` . }}{{ printf "%s%s, " . (last $) }}
{{- else }}{{ . }}{{ end }}
{{- end }}
{{- end }}

{{/* The rules of files/*alerts.yaml with the overrides, labels and selector of prometheusRule, as a YAML list. */}}
{{- define "streambus.alertRules" -}}
{{- $selector := include "streambus.alertSelector" . }}
{{- $unused := deepCopy (.Values.prometheusRule.overrides | default dict) }}
{{- $rules := list }}
{{- $all := (first (.Files.Get "files/alerts.yaml" | fromYaml).groups).rules }}
{{- if (.Values.operator).enabled }}{{ $all = concat $all (first (.Files.Get "files/operator-alerts.yaml" | fromYaml).groups).rules }}{{ end }}
{{- range $rule := $all }}
{{- $override := get $unused $rule.alert | default dict }}
{{- $_ := unset $unused $rule.alert }}
{{- if $selector }}{{ $_ = set $rule.labels "release" $.Release.Name }}{{ end }}
{{- $rule = mergeOverwrite $rule (dict "labels" (deepCopy ($.Values.prometheusRule.alertLabels | default dict))) (omit $override "enabled") }}
{{- if $selector }}{{ $_ = set $rule "expr" (include "streambus.withSelector" (list $rule.expr $selector)) }}{{ end }}
{{- if dig "enabled" true $override }}{{ $rules = append $rules $rule }}{{ end }}
{{- end }}
{{- with keys $unused }}
{{- fail (printf "prometheusRule.overrides names alerts that do not exist: %s. `streambus telemetry alerts` lists the names" (sortAlpha . | join ", ")) }}
{{- end }}
{{- toYaml $rules }}
{{- end }}
