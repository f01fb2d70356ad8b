{{- include "spilo.defaults" . }}
{{- $name := include "spilo.name" . }}
{{- $env := .Values.env | default dict }}
{{- $defaultRole := dig "PGUSER_APP" "app" $env | toString }}
{{- $mounted := list }}
{{- range lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "template" "spec" "volumes" list }}
  {{- range dig "projected" "sources" list . }}
    {{- $mounted = append $mounted (dig "secret" "name" "" .) }}
  {{- end }}
{{- end }}
{{- $privileged := include "spilo.privilegedRoles" . | fromJsonArray }}
{{- $queries := dict }}
{{- range list "router" "direct" }}
  {{- $_ := set $queries . (include "spilo.clientOptions" (list $ .) | replace " " "&" | print "sslmode=require&") }}
{{- end }}

{{- range $role, $login := include "spilo.logins" . | fromJson }}
{{- if $login.generated }}
{{- $old := lookup "v1" "Secret" $.Release.Namespace $login.secret }}
{{- if and $old (ne (dig "metadata" "labels" "cluster-name" "" $old) $name) }}
  {{- fail (printf "the Secret %s exists, and this release has not made it; to use its key `password` for the role %q, set the role's passwordSecret" $login.secret $role) }}
{{- end }}
{{- if and (not $old) (has $login.secret $mounted) }}
  {{- fail (printf "the Secret %s is gone, and a new password would lock out the role %q; put its password into a Secret, and set the role's passwordSecret. `helm get hooks` may show the old Secret" $login.secret $role) }}
{{- end }}
{{- $seesCluster := include "spilo.seesCluster" $ }}
{{- if and $.Values.passwordSecret (not $seesCluster) }}
  {{- fail (printf "`helm template` would give the role %q another password each time; set the role's passwordSecret" $role) }}
{{- end }}

{{- $password := dig "data" "password" "" $old }}
{{- if and (not $password) (eq $role $defaultRole) }}{{/* applications may already use this password */}}
  {{- $password = lookup "v1" "Secret" $.Release.Namespace (include "spilo.passwordSecret" $) | dig "data" "PGPASSWORD_APP" "" }}
{{- end }}
{{- $password = b64dec $password | trimSuffix "\n" | trimSuffix "\r" | default (randAlphaNum 32) }}

{{- $owned := list }}
{{- range $database, $values := $.Values.databases }}
  {{- if eq (dig "owner" "" $values) $role }}
    {{- $owned = append $owned $database }}
  {{- end }}
{{- end }}
{{- $database := first $owned | default (eq $role $defaultRole | ternary (dig "PGDATABASE_APP" $role $env | toString) "postgres") }}
{{- $uri := printf "postgresql://%s:%s@" (include "spilo.escaped" $role) (include "spilo.escaped" $password) }}
{{- $path := include "spilo.escaped" $database }}
{{- $router := printf "%s-router.%s.svc" $name $.Release.Namespace }}
{{- $isAdmitted := not (has $role $privileged) }}
{{- $kind := and $.Values.router.enabled $isAdmitted | ternary "router" "direct" }}
{{- $host := eq $kind "router" | ternary $router (printf "%s.%s.svc" $name $.Release.Namespace) }}
{{- $port := eq $kind "router" | ternary "6434" "5432" }}
{{- $options := get $queries $kind }}
{{- /* The `uri` of chart 0.5 leads to the nodes, and has no timeouts. Some drivers fail there with the options of libpq, and an
       existing router may refuse the role. So that key changes only when the router is switched on, or when the user removes it. */}}
{{- if and (dig "data" "uri" "" $old | b64dec | hasSuffix "?sslmode=require") (or (eq $kind "direct") (dig "data" "router-uri" "" $old)) }}
  {{- $host = printf "%s.%s.svc" $name $.Release.Namespace }}
  {{- $port = "5432" }}
  {{- $options = "sslmode=require" }}
{{- end }}
{{- $texts := dict "host" $host "port" $port "user" $role "password" $password "dbname" $database
      "uri" (printf "%s%s:%s/%s?%s" $uri $host $port $path $options)
      "sidecar-uri" (printf "%s127.0.0.1:6434/%s?sslmode=disable" $uri $path) }}
{{- if $.Values.router.enabled }}
  {{- $ports := dict "router-uri" "6434" "router-read-uri" "6435" }}
  {{- if include "spilo.routerPools" $ }}
    {{- $_ := set $ports "router-transaction-uri" "6432" }}
  {{- end }}
  {{- range $key, $port := $ports }}
    {{- /* PgBouncer and older routers refuse a driver that passes the options of libpq on, so a key of chart 0.5 stays there. */}}
    {{- $stays := and (dig "data" $key "" $old | b64dec | hasSuffix "?sslmode=require") (or (eq $port "6432") $.Values.router.image) }}
    {{- $_ := set $texts $key (printf "%s%s:%s/%s?%s" $uri $router $port $path (empty $stays | ternary $queries.router "sslmode=require")) }}
  {{- end }}
{{- end }}
{{- $data := dict }}
{{- range $key, $text := $texts }}
  {{- $_ := set $data $key (b64enc $text) }}
{{- end }}

{{- $more := dict "labels" (dict "cluster-name" $name) }}
{{- if $seesCluster }}
  {{- $_ := set $more "annotations" (dict "helm.sh/hook" "pre-install,pre-upgrade") }}
{{- end }}
{{- $metadata := include "spilo.metadata" (list $ (trimPrefix $name $login.secret) $more) | fromJson }}
{{- $stored := dig "metadata" dict $old }}
{{- if or (ne (toJson $data) (toJson $old.data)) (ne (toJson $stored) (mergeOverwrite (deepCopy $stored) $metadata | toJson)) }}
---
# The user may change the password in this Secret. As a hook, the Secret is left alone by `helm rollback` and `helm uninstall`.
apiVersion: v1
kind: Secret
metadata: {{ mergeOverwrite (pick $stored "labels" "annotations") $metadata | toJson }}
{{- if not $seesCluster }}
immutable: true # `helm template` generates another password each time; the API server must refuse it
{{- end }}
data: {{ toJson $data }}
{{- end }}
{{- end }}
{{- end }}
