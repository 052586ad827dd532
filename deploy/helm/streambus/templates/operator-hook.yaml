{{- define "streambus.operatorHookMetadata" -}}
metadata:
  name: {{ include "streambus.name" .root }}-prepare
  labels: {{- include "streambus.labels" .root | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-weight: {{ quote .weight }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{- if and (.Values.operator).enabled (.Values.operator).image }}
{{- $name := include "streambus.name" . }}
{{- $account := dict "root" . "weight" -3 }}
apiVersion: v1
kind: ServiceAccount
{{ include "streambus.operatorHookMetadata" $account }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "streambus.operatorHookMetadata" $account }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: {{ include "streambus.operatorStatefulSets" . }}, verbs: [get, patch]}
  - {apiGroups: [""], resources: [services], resourceNames: [{{ $name }}-operator], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "streambus.operatorHookMetadata" $account }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-prepare}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-prepare, namespace: {{ quote .Release.Namespace }}}
---
# Holds back a scale-down until the operator has drained the nodes. The preflight runs next, and verifies that.
apiVersion: batch/v1
kind: Job
{{ include "streambus.operatorHookMetadata" (dict "root" . "weight" -2) }}
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{ include "streambus.hookLabels" . }}
      annotations: {{ toJson .Values.hookPodAnnotations }}
    spec:
      {{- include "streambus.pod" . | nindent 6 }}
      restartPolicy: Never
      serviceAccountName: {{ $name }}-prepare
      containers:
        - name: hook
          {{- include "streambus.operatorContainer" . | nindent 10 }}
          command:
            - /usr/local/bin/streambus-operator
            - prepare
            - --replicas={{ include "streambus.nodeCount" . }}
            - --controllers={{ include "streambus.operatorControllers" . }}
{{- end }}
