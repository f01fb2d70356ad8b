{{- include "spilo.defaults" . }}
{{- $name := include "spilo.name" . }}
{{- $nodes := list }}
{{- range until (int .Values.nodes) }}
  {{- $nodes = append $nodes (printf "http://%s-%d.%s-pods.%s.svc:8008" $name . $name $.Release.Namespace) }}
{{- end }}
# The variables of a router in an application's Pod. It asks the agents for the members, so it needs no service account.
apiVersion: v1
kind: ConfigMap
metadata: {{ include "spilo.metadata" (list . "-sidecar") }}
data:
  SPILO_SCOPE: {{ quote $name }}
  SPILO_PROXY_SSLMODE: require
  SPILO_ROUTER_NODES: {{ join "," $nodes | quote }}
  SPILO_ROUTER_ACCESS: host all all 127.0.0.1/32 password
  SPILO_ROUTER_STATUS_LISTEN: "*:8009"
  SPILO_ROUTER_RUN_DIR: /dev/shm/spilo-router
{{- if not .Values.passwordSecret }}
{{- $old := lookup "v1" "Secret" .Release.Namespace (printf "%s-sidecar" $name) }}
---
apiVersion: v1
kind: Secret
metadata: {{ include "spilo.metadata" (list . "-sidecar" (dict "annotations" (dict "helm.sh/resource-policy" "keep"))) }}
immutable: true # running nodes and sidecars must agree on this password
data:
  SPILO_PROXY_PASSWORD: {{ dig "data" "SPILO_PROXY_PASSWORD" "" $old | default (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
