{{- include "spilo.defaults" . }}
{{- $configuration := dict
      "kubernetes" (include "spilo.store" . | fromJson)
      "bootstrap" (dict "dcs" (include "spilo.settings" . | fromJson))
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
