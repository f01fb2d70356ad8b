{{- include "spilo.defaults" . }}
{{- with .Values.monitoring }}
{{- if .enabled }}
{{- $selector := include "spilo.selector" $ | fromJson }}
{{- $metadata := include "spilo.metadata" (list $ "" .) }}
{{- /* The name of the job keeps the alerts of two releases apart. */}}
{{- $job := printf "spilo/%s/%s" $.Release.Namespace (include "spilo.name" $) }}
{{- $routerJob := print "router-" $job }}
{{- $text := $.Files.Get "files/alerts.yml" | replace `job=~"spilo.*"` (printf "job=%q" $job) }}
{{- $file := $text | replace `job=~"router-spilo.*"` (printf "job=%q" $routerJob) | fromYaml }}
{{- $manual := .manualUrl | default "" }}
{{- $rules := list }}
{{- range concat (first $file.groups).rules (ternary (last $file.groups).rules (list) $.Values.router.enabled) }}
  {{- if $manual }}
    {{- $_ := set .annotations "runbook_url" (printf "%s/%s" (trimSuffix "/" $manual) .annotations.runbook_url) }}
  {{- end }}
  {{- $_ := set .labels "namespace" $.Release.Namespace }}
  {{- if or (gt (int $.Values.nodes) 1) (ne .alert "SpiloNoFailoverCandidate") }}
    {{- $rules = append $rules . }}
  {{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{ $metadata }}
spec:
  selector: {{ dict "matchLabels" $selector | toJson }}
  podMetricsEndpoints:
    - port: agent
      relabelings: [{action: replace, targetLabel: job, replacement: {{ quote $job }}}]
{{- if $.Values.router.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{ include "spilo.metadata" (list $ "-router" .) }}
spec:
  selector: {{ dict "matchLabels" (include "spilo.selectorOf" (list $ "router") | fromJson) | toJson }}
  podMetricsEndpoints:
    - port: status
      relabelings: [{action: replace, targetLabel: job, replacement: {{ quote $routerJob }}}]
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{ $metadata }}
spec:
  {{- dict "groups" (list (dict "name" $job "rules" $rules)) | toYaml | nindent 2 }}
{{- end }}
{{- end }}
