{{/* The name of the cluster: its scope, its StatefulSet, and the beginning of all other names. */}}
{{- define "spilo.name" -}}
{{- if not (hasKey . "spiloName") }}
  {{- $name := .Release.Name }}
  {{- if .Values.fullnameOverride }}
    {{- $name = .Values.fullnameOverride }}
  {{- else if .Values.nameOverride }}
    {{- $name = printf "%s-%s" $name .Values.nameOverride }}
  {{- else if include "spilo.isDependency" . }}
    {{- /* The parent chart may use the release's name. Chart 0.3 used it here, too, and a cluster keeps the name of its volumes. */}}
    {{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) }}
    {{- if ne (dig "metadata" "labels" "app.kubernetes.io/name" "" $claim) "spilo" }}
      {{- $name = printf "%s-%s" $name (kebabcase .Chart.Name) }}
    {{- end }}
  {{- end }}
  {{- $_ := set . "spiloName" $name }}{{/* saves further requests to the API server */}}
{{- end }}
{{- .spiloName }}
{{- end }}

{{/* Not empty if another chart includes this one. */}}
{{- define "spilo.isDependency" -}}
{{- if contains "/charts/" .Template.BasePath }}true{{ end }}
{{- end }}

{{/* Not empty if `lookup` works. It does not in `helm template`, which Argo CD uses. */}}
{{- define "spilo.seesCluster" -}}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{/* Not empty if the values make a standby cluster, whose leader is in recovery. */}}
{{- define "spilo.isStandby" -}}
{{- if or (.Values.settings | default dict).standby_cluster (.Values.env | default dict | keys | join " " | regexMatch "\\bSTANDBY_") }}true{{ end }}
{{- end }}

{{/* The labels that select the nodes. Kubernetes refuses a change of them. */}}
{{- define "spilo.selector" -}}
{{- dict "app.kubernetes.io/name" "spilo" "app.kubernetes.io/instance" (include "spilo.name" .) | toJson }}
{{- end }}

{{/* (list ROOT COMPONENT): the labels that select the Pods of `router`, `hook` or `watch`. These Pods must not count as members. */}}
{{- define "spilo.selectorOf" -}}
{{- dict "app.kubernetes.io/name" (printf "spilo-%s" (last .)) "app.kubernetes.io/instance" (include "spilo.name" (first .)) | toJson }}
{{- end }}

{{/* (list ROOT SUFFIX [MORE]): the metadata of an object, as JSON. MORE may have `labels` and `annotations`. */}}
{{- define "spilo.metadata" -}}
{{- $root := first . }}
{{- $more := index (append . dict) 2 }}
{{- $labels := merge (include "spilo.selector" $root | fromJson) ($more.labels | default dict) $root.Values.commonLabels }}
{{- $out := dict "name" (print (include "spilo.name" $root) (index . 1)) "namespace" $root.Release.Namespace "labels" $labels }}
{{- with merge dict ($more.annotations | default dict) $root.Values.commonAnnotations }}
  {{- $_ := set $out "annotations" . }}
{{- end }}
{{- toJson $out }}
{{- end }}

{{/* The section `kubernetes` of the agent's configuration, as JSON.
     The state must not have the label app.kubernetes.io/instance: Argo CD prunes objects that have it and are not in the chart. */}}
{{- define "spilo.store" -}}
{{- dict "namespace" .Release.Namespace "labels" (dict "app.kubernetes.io/name" "spilo") "scope_label" "cluster-name"
         "role_label" "role" "leader_label_value" "primary" "standby_leader_label_value" "primary" "use_endpoints" false | toJson }}
{{- end }}

{{- define "spilo.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (include "spilo.name" .) }}
{{- end }}

{{- define "spilo.passwordSecret" -}}
{{- .Values.passwordSecret | default (printf "%s-passwords" (include "spilo.name" .)) }}
{{- end }}

{{/* The Secret with the key SPILO_ROUTER_PASSWORD. */}}
{{- define "spilo.routerSecret" -}}
{{- .Values.passwordSecret | default (printf "%s-router" (include "spilo.name" .)) }}
{{- end }}

{{/* The ports of the routers, as a JSON list. The first one gets router.service.nodePort, so it stays the first.
     Without router.pooling, a release keeps the pooled ports that it has. `helm template` can't see them. */}}
{{- define "spilo.routerPorts" -}}
{{- $installed := list }}
{{- range lookup "v1" "Service" .Release.Namespace (printf "%s-router" (include "spilo.name" .)) | dig "spec" "ports" list }}
  {{- $installed = append $installed .name }}
{{- end }}
{{- $pooling := .Values.router.pooling }}
{{- if kindIs "invalid" $pooling }}
  {{- $pooling = has "write" $installed }}
{{- end }}
{{- $sessions := list (dict "name" "session" "port" 6434) (dict "name" "session-read" "port" 6435) }}
{{- $pooled := list (dict "name" "write" "port" 6432) (dict "name" "read" "port" 6433) }}
{{- if not $pooling }}
  {{- toJson $sessions }}
{{- else if eq (first $installed | default "") "session" }}
  {{- concat $sessions $pooled | toJson }}
{{- else }}
  {{- concat $pooled $sessions | toJson }}
{{- end }}
{{- end }}

{{/* Not empty if the routers pool transactions. */}}
{{- define "spilo.routerPools" -}}
{{- range include "spilo.routerPorts" . | fromJsonArray }}{{ if eq .name "write" }}true{{ end }}{{ end }}
{{- end }}

{{/* The parameters that all servers must agree on. They count only in the cluster's settings. */}}
{{- define "spilo.sharedParameters" -}}
wal_level hot_standby max_connections max_wal_senders wal_keep_size max_prepared_transactions max_locks_per_transaction
track_commit_timestamp max_replication_slots max_worker_processes wal_log_hints
{{- end }}

{{/* Splits the value `parameters` into those of the `cluster` and those of each `node`, as JSON. */}}
{{- define "spilo.parameters" -}}
{{- $shared := regexSplit "\\s" (include "spilo.sharedParameters" .) -1 }}
{{- $out := dict "cluster" dict "node" dict }}
{{- range $name, $value := .Values.parameters }}
  {{- $_ := set (get $out (has $name $shared | ternary "cluster" "node")) $name $value }}
{{- end }}
{{- toJson $out }}
{{- end }}

{{/* The settings of the cluster that the values name, as JSON. */}}
{{- define "spilo.settings" -}}
{{- $out := deepCopy (.Values.settings | default dict) }}
{{- if has (toString .Values.synchronousMode) (list "quorum" "true" "false") }}
  {{- $_ := set $out "synchronous_mode" .Values.synchronousMode }}
{{- end }}
{{- with (include "spilo.parameters" . | fromJson).cluster }}
  {{- $out = mergeOverwrite $out (dict "postgresql" (dict "parameters" .)) }}
{{- end }}
{{- if gt (int .Values.nodes) 8 }}{{/* a cluster that an older image has created allows only 10 */}}
  {{- $out = mergeOverwrite (dict "postgresql" (dict "parameters" (dict "max_wal_senders" 32 "max_replication_slots" 32))) $out }}
{{- end }}
{{- toJson $out }}
{{- end }}

{{/* The claims of each node, as JSON. Kubernetes refuses any change of them, also of their labels. */}}
{{- define "spilo.claimTemplates" -}}
{{- $out := list }}
{{- range $name, $volume := dict "data" .Values.volume "wal" .Values.walVolume }}
  {{- if dig "enabled" (eq $name "data") $volume }}
    {{- $spec := dict "accessModes" (list "ReadWriteOnce") "resources" (dict "requests" (dict "storage" $volume.size)) }}
    {{- with $volume.storageClass }}
      {{- $_ := set $spec "storageClassName" . }}
    {{- end }}
    {{- $out = append $out (dict "metadata" (dict "name" $name) "spec" $spec) }}
  {{- end }}
{{- end }}
{{- toJson $out }}
{{- end }}

{{/* (list VALUES PORTS): the fields of a Service's spec that its values set. */}}
{{- define "spilo.exposure" -}}
{{- $values := first . }}
{{- range $key, $value := omit $values "labels" "annotations" "nodePort" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- with $values.nodePort }}
  {{- $_ := set (first (last $)) "nodePort" (int .) }}
{{- end }}
ports: {{ toJson (last .) }}
{{- end }}
