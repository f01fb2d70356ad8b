{{/* Not empty if the cluster's own pg_hba tells clients apart by their addresses. Behind a router, it admits a client that no rule names. */}}
{{- define "spilo.restrictsAddresses" -}}
{{- range dig "postgresql" "pg_hba" list (.Values.settings | default dict) }}
  {{- $fields := regexSplit "\\s+" (toString . | trim) -1 }}
  {{- if and (hasPrefix "host" (first $fields)) (gt (len $fields) 4) }}
    {{- if not (or (eq (index $fields 1) "replication") (has (index $fields 3) (list "all" "0.0.0.0/0" "::/0" "::0/0" "127.0.0.1/32" "::1/128"))) }}true{{ end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Why a router needs more than `router.enabled=true`. Empty: it does not. */}}
{{- define "spilo.routerObstacle" -}}
{{- $ssl := dig "postgresql" "parameters" "ssl" "on" (.Values.settings | default dict) }}
{{- $ssl = dig "ssl" $ssl (.Values.parameters | default dict) | toString }}
{{- if and (include "spilo.restrictsAddresses" .) (not .Values.router.settings.access) -}}
it would hide the clients' addresses from settings.postgresql.pg_hba; repeat these restrictions in router.settings.access
{{- else if include "spilo.isStandby" . -}}
a standby cluster can't create the router's role; give it the SPILO_ROUTER_PASSWORD of its source
{{- else if not (has (lower $ssl) (list "on" "true" "yes" "1")) -}}
it needs TLS on the nodes; remove the parameter ssl
{{- else if and .Values.passwordSecret (not (lookup "v1" "Secret" .Release.Namespace .Values.passwordSecret | dig "data" "SPILO_ROUTER_PASSWORD" "")) -}}
it needs the key SPILO_ROUTER_PASSWORD in the Secret {{ .Values.passwordSecret }}
{{- end }}
{{- end }}

{{/* Sets router.enabled if it is unset. A new release gets the router if that is safe, and an installed one keeps what it has. */}}
{{- define "spilo.chooseRouter" -}}
{{- if kindIs "invalid" .Values.router.enabled }}
  {{- $name := include "spilo.name" . }}
  {{- $enabled := include "spilo.routerObstacle" . | empty }}
  {{- if lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
    {{- $labels := lookup "v1" "Service" .Release.Namespace (printf "%s-router" $name) | dig "spec" "selector" dict }}
    {{- $enabled = eq (get $labels "app.kubernetes.io/name") "spilo-router" }}
    {{- if and $enabled (include "spilo.restrictsAddresses" .) (not .Values.router.settings.access) }}
      {{- fail (printf "this release has a router, and %s, or set router.enabled=false" (include "spilo.routerObstacle" .)) }}
    {{- end }}
  {{- end }}
  {{- $_ := set .Values.router "enabled" $enabled }}
{{- end }}
{{- end }}

{{/* Not empty if the release has the Pods that evict a silent router. */}}
{{- define "spilo.watchesRouters" -}}
{{- with .Values.router }}{{ if and .enabled .evictSilent (gt (int .replicas) 1) }}true{{ end }}{{ end }}
{{- end }}

{{/* (list ROOT router|direct): the options of libpq for an address of this kind, as KEY=VALUE with blanks between them.
     A silent machine closes no connection. A router holds a login until a primary is ready.
     The Service of the primary can still lead to the old one, which is then a replica. */}}
{{- define "spilo.clientOptions" -}}
{{- $timeouts := "tcp_user_timeout=3000 keepalives_idle=2 keepalives_interval=1" }}
{{- if eq (last .) "router" -}}
connect_timeout=60 {{ $timeouts }}
{{- else if include "spilo.isStandby" (first .) -}}
connect_timeout=3 {{ $timeouts }}
{{- else -}}
connect_timeout=3 {{ $timeouts }} target_session_attrs=primary
{{- end }}
{{- end }}

{{/* The roles that the routers refuse, as a JSON list: the privileged ones, and their members. */}}
{{- define "spilo.privilegedRoles" -}}
{{- $env := .Values.env | default dict }}
{{- $out := list (dig "PGUSER_SUPERUSER" "postgres" $env) (dig "PGUSER_STANDBY" "standby" $env)
      "pg_read_server_files" "pg_write_server_files" "pg_execute_server_program" }}
{{- range until (len .Values.roles) }}
  {{- range $role, $values := $.Values.roles }}
    {{- $inherits := false }}
    {{- range $values.memberOf }}
      {{- $inherits = or $inherits (has . $out) }}
    {{- end }}
    {{- if and (or $values.superuser $values.replication $inherits) (not (has $role $out)) }}
      {{- $out = append $out $role }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toJson $out }}
{{- end }}
