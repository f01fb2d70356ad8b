{{- include "spilo.defaults" . }}
{{- $agent := dict }}
{{- if .Values.router.enabled }}
  {{- $agent = dict "postgresql" (dict "authentication" (dict "router" (dict "password_file" "/etc/spilo/files/router"))) }}
{{- end }}
{{- with (include "spilo.parameters" . | fromJson).node }}
  {{- $agent = merge $agent (dict "postgresql" (dict "parameters" .) "tags" (dict "parameters" (include "spilo.parametersTag" $))) }}
{{- end }}
# What a running node applies without a restart.
apiVersion: v1
kind: ConfigMap
metadata: {{ include "spilo.metadata" (list . "-files") }}
data:
  agent.json: {{ toJson $agent | toJson }}
  declarations.json: {{ include "spilo.declarations" . | toJson }}
  {{- if hasKey .Values.databases "app" }}
  PGPASSWORD_APP: "" # otherwise the image creates the database before the declaration does, and its initial SQL never runs
  {{- end }}
