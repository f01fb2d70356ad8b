{{/* What all Pods of the chart have in common, so that the same values make each of them acceptable to a namespace's policies. */}}

{{/* (list ROOT COMPONENT [ANNOTATIONS]): the metadata of a Pod of `node`, `router`, `hook` or `watch`, as JSON. */}}
{{- define "spilo.podMetadata" -}}
{{- $root := first . }}
{{- $values := $root.Values }}
{{- $component := index . 1 }}
{{- $labels := include "spilo.selectorOf" (list $root $component) | fromJson }}
{{- if eq $component "node" }}
  {{- $labels = merge (include "spilo.selector" $root | fromJson) (dict "cluster-name" (include "spilo.name" $root) "libspilo/control" (include "spilo.name" $root)) }}
{{- end }}
{{- $own := get (dict "node" dict "router" $values.router "hook" $values.hooks "watch" $values.hooks) $component }}
{{- $labels = merge $labels ($own.podLabels | default dict) $values.podLabels $values.commonLabels }}
{{- $annotations := merge dict (index (append . dict) 2) ($own.podAnnotations | default dict) $values.podAnnotations $values.commonAnnotations }}
{{- dict "labels" $labels "annotations" $annotations | toJson }}
{{- end }}

{{/* The fields of a Pod's spec, except its service account, affinity, containers and volumes. */}}
{{- define "spilo.pod" -}}
{{- $context := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- with .Values.user }}
  {{- $_ := set $context "runAsUser" (int64 .) }}
{{- end }}
{{- if not (kindIs "invalid" .Values.group) }}
  {{- $_ := set $context "runAsGroup" (int64 .Values.group) }}
  {{- $_ := set $context "fsGroup" (int64 .Values.group) }}
  {{- $_ := set $context "fsGroupChangePolicy" "OnRootMismatch" }}
{{- end -}}
automountServiceAccountToken: true
enableServiceLinks: false # a Service with the name `backup` would set variables that look like settings
securityContext: {{ mergeOverwrite $context .Values.podSecurityContext | toJson }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ kindIs "string" . | ternary (dict "name" .) . | dig "name" "" | quote }}
  {{- end }}
{{- end }}
{{- range $key, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" "runtimeClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* The affinity of a Pod that is not a node, as JSON. The rules about other Pods are meant for the database. */}}
{{- define "spilo.helperAffinity" -}}
{{- pick .Values.affinity "nodeAffinity" | toJson }}
{{- end }}

{{- define "spilo.containerSecurity" -}}
{{- $context := dict "readOnlyRootFilesystem" true "allowPrivilegeEscalation" false "capabilities" (dict "drop" (list "ALL")) }}
{{- mergeOverwrite $context .Values.securityContext | toJson }}
{{- end }}

{{- define "spilo.container" -}}
image: {{ .Values.image | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy | quote }}
securityContext: {{ include "spilo.containerSecurity" . }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* The variable with the Pod's zone, as an item of `env`. It is empty if Kubernetes has not copied the label from the machine. */}}
{{- define "spilo.zoneVariable" -}}
- {name: PATRONI_SITE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
{{- end }}

{{/* (list ROOT CONTAINERS): the user's containers as items of a list. A container gets the chart's security context unless it has one. */}}
{{- define "spilo.usersContainers" -}}
{{- range last . }}
- {{ set (deepCopy .) "securityContext" (.securityContext | default (include "spilo.containerSecurity" (first $) | fromJson)) | toJson }}
{{- end }}
{{- end }}

{{/* (list ROOT [AMOUNTS] GIVEN): the resources of a container that is not a node, as JSON.
     Without GIVEN they are small, and of the same kinds as those of the nodes: a ResourceQuota refuses a Pod that lacks one. */}}
{{- define "spilo.helperResources" -}}
{{- $nodes := (first .).Values.resources | default dict }}
{{- $limits := $nodes.limits | default dict }}
{{- $small := dict "cpu" (hasKey $limits "cpu" | ternary "250m" "100m") "memory" "256Mi" "ephemeral-storage" "256Mi" }}
{{- if eq (len .) 3 }}
  {{- $small = mergeOverwrite $small (index . 1) }}
{{- end }}
{{- $out := dict }}
{{- range $section, $amounts := $nodes }}
  {{- $_ := set $out $section dict }}
  {{- range $kind, $amount := $small }}
    {{- if hasKey $amounts $kind }}
      {{- $_ := set (get $out $section) $kind $amount }}
    {{- end }}
  {{- end }}
{{- end }}
{{- last . | default $out | toJson }}
{{- end }}

{{/* The number of bytes in a quantity of Kubernetes, such as 1.5Gi. */}}
{{- define "spilo.bytes" -}}
{{- $text := toString . }}
{{- $unit := regexFind "[a-zA-Z]*$" $text }}
{{- $factors := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x400 "Mi" 0x100000 "Gi" 0x40000000 "Ti" 0x10000000000 "Pi" 0x4000000000000 }}
{{- mulf (trimSuffix $unit $text) (get $factors $unit) | int64 }}
{{- end }}
