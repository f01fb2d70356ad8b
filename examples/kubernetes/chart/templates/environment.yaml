{{- include "spilo.defaults" . }}
{{- /* Only a new cluster gets these. Early replacement needs a synchronous mode, and two standbys that agree. */}}
{{- $first := include "spilo.settings" . | fromJson }}
{{- if and (ge (int .Values.nodes) 3) (not (hasKey $first "silence_timeout")) (dig "synchronous_mode" true $first) (dig "fast_failover" true $first) (not (include "spilo.isStandby" .)) }}
  {{- $_ := set $first "silence_timeout" "500ms" }}
{{- end }}
{{- $configuration := dict
      "kubernetes" (include "spilo.store" . | fromJson)
      "bootstrap" (dict "dcs" $first)
      "restapi" (dict "allowlist" (list "127.0.0.1" "::1" (printf "%s-control.%s.svc" (include "spilo.name" .) .Release.Namespace))) }}
# The variables of the image. In the Pod's own `env`, Kubernetes would replace $(NAME) in their values.
apiVersion: v1
kind: ConfigMap
metadata: {{ include "spilo.metadata" (list . "-env") }}
data:
  SPILO_CONFIGURATION: {{ toJson $configuration | quote }}
  {{- range $name, $value := include "spilo.variables" . | fromJson }}
  {{ quote $name }}: {{ quote $value }}
  {{- end }}
