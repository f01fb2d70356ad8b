{{/* The declared roles that can log in, as JSON. Each has the name of its `secret`, and of its password's `file`. */}}
{{- define "spilo.logins" -}}
{{- $out := dict }}
{{- $owners := dict }}
{{- range $role, $values := .Values.roles }}
  {{- if dig "login" true $values }}
    {{- $hash := sha256sum $role | trunc 12 }}
    {{- $word := regexReplaceAll "[^a-z0-9]+" (lower $role) "-" | trimAll "-" | default $hash }}
    {{- $secret := $values.passwordSecret | default (printf "%s-role-%s" (include "spilo.name" $) $word) }}
    {{- if and (hasKey $owners $secret) (not $values.passwordSecret) }}
      {{- fail (printf "the roles %q and %q would share the Secret %s; give one of them a passwordSecret" (get $owners $secret) $role $secret) }}
    {{- end }}
    {{- $_ := set $owners $secret $role }}
    {{- $_ := set $out $role (dict "secret" $secret "file" (printf "role-%s" $hash) "generated" (not $values.passwordSecret)) }}
  {{- end }}
{{- end }}
{{- toJson $out }}
{{- end }}

{{/* The values `roles` and `databases` as the image reads them, as JSON. */}}
{{- define "spilo.declarations" -}}
{{- $logins := include "spilo.logins" . | fromJson }}
{{- $out := dict "roles" dict "databases" dict }}
{{- range $section, $declared := $out }}
  {{- range $name, $values := get $.Values $section }}
    {{- $one := dict }}
    {{- range $key, $value := omit $values "passwordSecret" }}
      {{- $_ := set $one (snakecase $key) $value }}
    {{- end }}
    {{- $_ := set $declared $name $one }}
  {{- end }}
{{- end }}
{{- range $role, $login := $logins }}
  {{- $_ := set (get $out.roles $role) "password_file" (printf "/etc/spilo/files/%s" $login.file) }}
{{- end }}
{{- toJson $out }}
{{- end }}

{{/* Text as a part of a URI. */}}
{{- define "spilo.escaped" -}}
{{- urlquery . | replace "+" "%20" }}
{{- end }}
