{{- if .Values.tls.certManager.enabled }}
{{- $name := include "streambus.name" . }}
{{- $hosts := concat (list (printf "*.%s" (include "streambus.domain" .)) "localhost") (include "streambus.serviceHosts" . | fromYamlArray)
    (without .Values.admin.hosts "*") .Values.tls.certManager.extraDnsNames }}
{{- if include "streambus.dedicated" . }}{{ $hosts = append $hosts (printf "*.%s" (include "streambus.controllerDomain" .)) }}{{ end }}
{{- if .Values.external.gateway.enabled }}{{ $hosts = append $hosts .Values.external.gateway.host }}{{ end }}
{{- if .Values.external.brokers.enabled }}
{{- range $id := until (int (include "streambus.nodeCount" .)) }}
{{- $hosts = append $hosts (replace "{id}" (toString $id) $.Values.external.brokers.host) }}
{{- end }}
{{- end }}
{{- $names := list }}
{{- $addresses := list }}
{{- range uniq $hosts }}
{{- if regexMatch "^[0-9.]+$|:" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $names = append $names . }}{{ end }}
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels: {{- include "streambus.labels" . | nindent 4 }}
spec:
  secretName: {{ include "streambus.tlsSecret" . }}
  issuerRef: {{ .Values.tls.certManager.issuerRef | default (dict "kind" "Issuer" "name" (printf "%s-ca" $name)) | toJson }}
  commonName: {{ $name }}
  dnsNames: {{ toJson $names }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, encoding: PKCS8}
  additionalOutputFormats: [{type: CombinedPEM}]
{{- if not .Values.tls.certManager.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-selfsigned
  labels: {{- include "streambus.labels" . | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-ca
  labels: {{- include "streambus.labels" . | nindent 4 }}
spec:
  isCA: true
  secretName: {{ $name }}-ca
  issuerRef: {kind: Issuer, name: {{ $name }}-selfsigned}
  commonName: {{ $name }}-ca
  duration: 87600h
  # A new key would invalidate the clients' trust stores.
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-ca
  labels: {{- include "streambus.labels" . | nindent 4 }}
spec:
  ca: {secretName: {{ $name }}-ca}
{{- end }}
{{- end }}
