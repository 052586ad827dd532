{{- $name := include "streambus.name" . }}
{{- $domain := include "streambus.domain" . }}
{{- $protocol := include "streambus.protocol" . }}
{{- $scheme := include "streambus.adminScheme" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # A cluster is founded when all its nodes run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "streambus.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "streambus.labels" . | nindent 8 }}
      annotations:
        # A change of the configuration restarts the nodes, one after the other.
        checksum/config: {{ include (print $.Template.BasePath "/config.yaml") . | sha256sum }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      automountServiceAccountToken: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "streambus.selector" . | nindent 20 }}
        {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: streambus
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [streambus, serve, --config, /etc/streambus/server.properties]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: KAFKA_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - name: KAFKA_PROCESS_ROLES
              value: broker,controller
            - name: KAFKA_LISTENERS
              value: CLIENTS://:9092,CONTROLLER://:9093
            - name: KAFKA_ADVERTISED_LISTENERS
              value: CLIENTS://$(POD_NAME).{{ $domain }}:9092
            - name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP
              value: CLIENTS:{{ $protocol }},CONTROLLER:PLAINTEXT
            - name: KAFKA_INTER_BROKER_LISTENER_NAME
              value: CLIENTS
            - name: KAFKA_CONTROLLER_LISTENER_NAMES
              value: CONTROLLER
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: {{ range $i := until (int .Values.replicas) }}{{ if $i }},{{ end }}{{ $i }}@{{ $name }}-{{ $i }}.{{ $domain }}:9093{{ end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: cluster, containerPort: 9093}
            - {name: admin, containerPort: 8080}
          startupProbe:
            httpGet: {path: /healthz, port: admin, scheme: {{ $scheme }} }
            periodSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /healthz, port: admin, scheme: {{ $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A rollout or an eviction continues only when the restarted node is back in all its ISRs.
          readinessProbe:
            httpGet: {path: "/readyz?caught-up", port: admin, scheme: {{ $scheme }} }
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: config, mountPath: /etc/streambus/server.properties, subPath: server.properties}
            - {name: cluster, mountPath: /etc/streambus/cluster, readOnly: true}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/streambus/tls, readOnly: true}
            {{- end }}
            {{- if .Values.sasl.secretName }}
            - {name: users, mountPath: /etc/streambus/users, readOnly: true}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: cluster
          secret: {secretName: {{ include "streambus.clusterSecret" . }}, defaultMode: 0440}
        {{- if .Values.tls.secretName }}
        - name: tls
          secret: {secretName: {{ .Values.tls.secretName }}, defaultMode: 0440}
        {{- end }}
        {{- if .Values.sasl.secretName }}
        - name: users
          secret: {secretName: {{ .Values.sasl.secretName }}, defaultMode: 0440}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
