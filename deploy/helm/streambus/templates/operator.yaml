{{- $operator := .Values.operator | default dict }}
{{- if and (or $operator.volumeSize $operator.controllerVolumeSize) (not $operator.enabled) }}
{{- fail "operator.volumeSize and operator.controllerVolumeSize need operator.enabled=true" }}
{{- end }}
{{- if $operator.enabled }}
{{- if not (hasKey $operator "finalizers") }}{{ fail "the operator's default values are missing: replace --reuse-values with --reset-then-reuse-values" }}{{ end }}
{{- $cluster := include "streambus.name" . }}
{{- $name := printf "%s-operator" $cluster }}
{{- $controllers := include "streambus.operatorControllers" . }}
{{- if and $operator.controllerVolumeSize (not $controllers) }}{{ fail "operator.controllerVolumeSize needs controllers.dedicated=true" }}{{ end }}
{{- $pods := list }}
{{- range until (include "streambus.nodeCount" . | int) }}{{ $pods = append $pods (printf "%s-%d" $cluster .) }}{{ end }}
{{- if $controllers }}
{{- range until (int .Values.replicas) }}{{ $pods = append $pods (printf "%s-%d" $controllers (add (include "streambus.firstController" $) .)) }}{{ end }}
{{- end }}
{{- $secrets := omit (include "streambus.clientSecrets" . | fromYaml) "users" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
---
# The operator can neither change a StatefulSet nor delete a volume.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: {{ include "streambus.operatorStatefulSets" . }}, verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [pods], resourceNames: {{ toJson $pods }}, verbs: [delete]}
  - {apiGroups: [""], resources: [pods/eviction], resourceNames: {{ toJson $pods }}, verbs: [create]}
  - {apiGroups: [""], resources: [services, services/status], resourceNames: [{{ $name }}], verbs: [get, patch]}
  - {apiGroups: ["", events.k8s.io], resources: [events], verbs: [create, patch]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [{{ $name }}], verbs: [get, update]}
  {{- if or $operator.volumeSize $operator.controllerVolumeSize }}
  {{- $claims := list }}
  {{- range $pods }}{{ $claims = append $claims (print "data-" .) }}{{ end }}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], resourceNames: {{ toJson $claims }}, verbs: [patch]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
---
# The operator also keeps its state in annotations of this Service, and its conditions in the status.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "streambus.labels" . | nindent 4 }}
    app.kubernetes.io/component: operator
  annotations:
    {{- /* With one voter, every restart is downtime. */}}
    streambus.io/settings: {{ dict "controllers" $controllers "voters" (int .Values.replicas) "acceptDowntime" (or $operator.acceptDowntime (eq (int .Values.replicas) 1))
      "volumeSize" ($operator.volumeSize | default "0") "controllerVolumeSize" ($operator.controllerVolumeSize | default "0") | toJson | quote }}
spec:
  clusterIP: None
  selector: {{- include "streambus.operatorSelector" . | nindent 4 }}
  ports:
    - {name: metrics, port: 8080, targetPort: metrics}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
spec:
  replicas: 1
  selector:
    matchLabels: {{- include "streambus.operatorSelector" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (include "streambus.operatorSelector" . | fromYaml) $operator.podLabels (.Values.commonLabels | default dict) | toJson }}
      annotations: {{ toJson $operator.podAnnotations }}
    spec:
      {{- include "streambus.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      containers:
        - name: operator
          {{- include "streambus.operatorContainer" . | nindent 10 }}
          command:
            - /usr/local/bin/streambus-operator
            - run
            - --bootstrap={{ include "streambus.bootstrap" . }}
            {{- if include "streambus.clientTLS" . }}
            - --tls-ca=/etc/streambus/tls/{{ .Values.tls.truststore }}
            {{- if include "streambus.mutualTLS" . }}
            - --tls-cert=/etc/streambus/tls/{{ .Values.tls.keystore }}
            {{- end }}
            {{- end }}
            {{- if $secrets.tls }}
            - --truststore=/etc/streambus/tls/{{ .Values.tls.truststore }}
            {{- end }}
            - --cluster-secret-file=/etc/streambus/cluster/secret
            - --topics={{ $operator.topics.enabled }}
            - --delete-topics={{ $operator.topics.delete }}
            - --topic-grace-period={{ int $operator.topics.gracePeriodSeconds }}s
            - --users={{ $operator.users.enabled }}
            - --user-grace-period={{ int $operator.users.gracePeriodSeconds }}s
            - --finalizers={{ $operator.finalizers }}
            {{- if $operator.strimzi.enabled }}
            - --strimzi-cluster={{ $operator.strimzi.cluster | default $cluster }}
            {{- end }}
          ports:
            - {name: metrics, containerPort: 8080}
            - {name: probes, containerPort: 8081}
          livenessProbe:
            httpGet: {path: /healthz, port: probes}
            timeoutSeconds: 5
            failureThreshold: 6
          volumeMounts:
            {{- range $dir, $_ := $secrets }}
            - {name: {{ $dir }}, mountPath: /etc/streambus/{{ $dir }}, readOnly: true}
            {{- end }}
      volumes:
        {{- range $dir, $secret := $secrets }}
        - {name: {{ $dir }}, secret: {secretName: {{ quote $secret }}, defaultMode: 0440}}
        {{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "streambus.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "streambus.operatorSelector" . | nindent 14 }}
      ports: [{port: 9092}]
{{- end }}
{{- end }}
