{{/* The variables of the image that the values `backups`, `clone` and `env` ask for, as JSON. */}}
{{- define "spilo.variables" -}}
{{- /* YAML reads the suffix -2 as a number. */}}
{{- $backups := set (deepCopy .Values.backups) "suffix" (toString .Values.backups.suffix) }}
{{- $clone := set (deepCopy .Values.clone) "suffix" (toString .Values.clone.suffix) }}
{{- $name := include "spilo.name" . }}
{{- $out := dict "SCOPE" $name "HELM_RELEASE" $name }}
{{- $directory := printf "%s-%s%s" .Release.Namespace $name $backups.suffix }}
{{- $place := "" }}
{{- $repository := trimSuffix "/" $backups.repository }}

{{- if and $repository $backups.claim }}
  {{- fail "backups.repository and backups.claim name two places for backups; keep one of them" }}
{{- else if $repository }}
  {{- $place = get (dict "s3" "WALG_S3_PREFIX" "gs" "WALG_GS_PREFIX" "azure" "WALG_AZ_PREFIX") (splitList ":" $repository | first) }}
  {{- $_ := set $out $place (printf "%s/%s" $repository $directory) }}
{{- else if $backups.claim }}
  {{- $out = merge $out (dict "BACKUP_DIRECTORY" "/backups" "WAL_BUCKET_SCOPE_PREFIX" (printf "%s-" .Release.Namespace)) }}
  {{- with $backups.suffix }}
    {{- $_ := set $out "WAL_BUCKET_SCOPE_SUFFIX" . }}
  {{- end }}
{{- end }}
{{- if or $repository $backups.claim }}
  {{- $out = merge $out (dict "BACKUP_SCHEDULE" $backups.schedule "BACKUP_NUM_TO_RETAIN" (toJson $backups.retain)) }}
{{- end }}

{{- if and $clone.release $clone.host }}
  {{- fail "clone.release and clone.host name two sources; keep one of them" }}
{{- else if $clone.release }}
  {{- $namespace := $clone.namespace | default .Release.Namespace }}
  {{- $source := printf "%s-%s%s" $namespace $clone.release $clone.suffix }}
  {{- /* With a claim, the variables for the two suffixes work in `env`, too. */}}
  {{- $env := $backups.claim | empty | ternary dict (.Values.env | default dict) }}
  {{- if eq (print $source (get $env "CLONE_WAL_BUCKET_SCOPE_SUFFIX")) (print $directory (get $env "WAL_BUCKET_SCOPE_SUFFIX")) }}
    {{- if $clone.time }}
      {{- fail "a restore to clone.time can't go on in the directory of its backups; set backups.suffix to a new text, such as -2, or install the clone under another name" }}
    {{- end }}
    {{- $_ := set $out "CLONE_IN_PLACE" "true" }}
  {{- end }}
  {{- if $repository }}
    {{- $_ := set $out (printf "CLONE_%s" $place) (printf "%s/%s" $repository $source) }}
  {{- else if $backups.claim }}
    {{- $_ := set $out "CLONE_WAL_BUCKET_SCOPE_PREFIX" (printf "%s-" $namespace) }}
    {{- if or $clone.suffix $backups.suffix }}
      {{- $_ := set $out "CLONE_WAL_BUCKET_SCOPE_SUFFIX" $clone.suffix }}
    {{- end }}
  {{- else }}
    {{- fail "clone.release needs the place of that release's backups; set backups.repository or backups.claim" }}
  {{- end }}
  {{- $out = merge $out (dict "CLONE_METHOD" "CLONE_WITH_PGBACKREST" "CLONE_SCOPE" $clone.release "CLONE_TARGET_TIME" $clone.time) }}
{{- else if or $clone.time $clone.namespace $clone.suffix }}
  {{- fail "clone.time, clone.namespace and clone.suffix have no effect without clone.release" }}
{{- else if $clone.host }}
  {{- $out = merge $out (dict "CLONE_METHOD" "CLONE_WITH_BASEBACKUP" "CLONE_HOST" $clone.host) }}
{{- end }}

{{- range $name, $value := .Values.env }}
  {{- if or (hasKey $out $name) (has $name (list "SPILO_CONFIGURATION" "AGENT_CONFIGURATION_FILE" "DECLARATIONS" "DECLARATIONS_FILE")) }}
    {{- fail (printf "env.%s is set by the chart; use the values settings, parameters, roles, databases, backups and clone" $name) }}
  {{- end }}
  {{- if has $name (list "PATRONI_SITE" "SPILO_SITE") }}
    {{- fail (printf "env.%s would put all nodes into one zone; the chart takes the zone from each Pod's label topology.kubernetes.io/zone" $name) }}
  {{- end }}
  {{- if and (regexMatch "PASSWORD|PASSPHRASE|SECRET|TOKEN|_KEY$" $name) (not (hasSuffix "_FILE" $name)) }}
    {{- fail (printf "env.%s would put a secret into a ConfigMap; put it into the Secret that envSecret or passwordSecret names" $name) }}
  {{- end }}
  {{- $_ := set $out $name (kindIs "string" $value | ternary $value (toJson $value)) }}
{{- end }}
{{- toJson $out }}
{{- end }}
