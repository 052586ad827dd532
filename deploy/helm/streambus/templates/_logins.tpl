{{/* The properties of single sign-on and LDAP. Empty values keep the broker's defaults. */}}
{{- define "streambus.loginProperties" -}}
{{- $all := dict }}
{{- with .Values.oidc }}{{ if .issuerUrl }}
{{- $all = dict
  "admin.oidc.issuer.url" .issuerUrl
  "admin.oidc.client.id" .clientId
  "admin.oidc.client.secret" (and .secretName "${directory:/etc/streambus/oidc:clientSecret}")
  "admin.oidc.redirect.url" .redirectUrl
  "admin.oidc.scopes" (join "," .scopes)
  "sasl.oauthbearer.issuer.urls" (and .audience (prepend .otherIssuers .issuerUrl | join ","))
  "sasl.oauthbearer.expected.audience" .audience
  "sasl.oauthbearer.required.scope" .requiredScope
  "sasl.oauthbearer.required.claim" (join "," .requiredClaim)
  "sasl.oauthbearer.sub.claim.name" .userClaim
  "sasl.oauthbearer.groups.claim.name" .groupsClaim
  "sasl.oauthbearer.ca.file" (and .caSecretName "/etc/streambus/oidc-ca/ca.crt") }}
{{- end }}{{ end }}
{{- with .Values.ldap }}{{ if .urls }}
{{- $all = merge $all (dict
  "sasl.ldap.urls" (join "," .urls)
  "sasl.ldap.bind.dn" .bindDn
  "sasl.ldap.bind.password" (and .secretName "${directory:/etc/streambus/ldap:password}")
  "sasl.ldap.ca.file" (and .caSecretName "/etc/streambus/ldap-ca/ca.crt")
  "sasl.ldap.user.search.base" .userBase
  "sasl.ldap.user.search.filter" .userFilter
  "sasl.ldap.user.name.attribute" .userAttribute
  "sasl.ldap.group.search.base" .groupBase
  "sasl.ldap.group.search.filter" .groupFilter
  "sasl.ldap.group.lookup" .groupLookup
  "sasl.ldap.required.group" (join "," .requiredGroups)
  "sasl.ldap.group.name.attribute" .groupAttribute) }}
{{- end }}{{ end }}
{{- if eq (toString .Values.admin.passwordLogin) "false" }}{{ $_ := set $all "admin.password.login.enable" "false" }}{{ end }}
{{- range $key, $value := $all }}{{ if $value }}
{{ $key }}={{ $value | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end }}{{ end }}
{{- end }}
