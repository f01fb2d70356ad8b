{{/* The labels of all objects. The agents find their Pods and their state by the same labels. */}}
{{- define "spilo.labels" -}}
app.kubernetes.io/name: spilo
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The section `kubernetes` of the agent's configuration, as JSON. */}}
{{- define "spilo.store" -}}
{{- dict "namespace" .Release.Namespace "labels" (dict "app.kubernetes.io/name" "spilo") "scope_label" "app.kubernetes.io/instance"
         "role_label" "role" "leader_label_value" "primary" "standby_leader_label_value" "primary" "use_endpoints" false | toJson }}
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
{{- toJson $out }}
{{- end }}

{{/* What the Pods of the nodes and the Pod of the hook have in common. */}}
{{- define "spilo.pod" -}}
serviceAccountName: {{ .Release.Name | quote }}
enableServiceLinks: false # a Service with the name `backup` would set variables that look like settings
securityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
  {{- with .Values.user }}
  runAsUser: {{ int64 . }}
  {{- end }}
  {{- if not (kindIs "invalid" .Values.group) }}
  runAsGroup: {{ int64 .Values.group }}
  fsGroup: {{ int64 .Values.group }}
  fsGroupChangePolicy: OnRootMismatch
  {{- end }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $key, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "spilo.container" -}}
image: {{ .Values.image | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy | quote }}
securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
{{- end }}
