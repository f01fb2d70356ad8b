{{- include "spilo.defaults" . }}
{{- if not .Values.passwordSecret }}
{{- $cluster := include "spilo.name" . }}
{{- $name := include "spilo.passwordSecret" . }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- if and (not $old) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $cluster)) }}
  {{- fail (printf "the volume data-%s-0 exists, but the Secret %s does not, and new passwords would not fit its data; set passwordSecret to a Secret with the old passwords" $cluster $name) }}
{{- end }}
# The volumes outlive `helm uninstall`, and their data need these passwords.
apiVersion: v1
kind: Secret
metadata: {{ include "spilo.metadata" (list . "-passwords" (dict "annotations" (dict "helm.sh/resource-policy" "keep"))) }}
immutable: true # `helm template` generates other passwords each time; the API server must refuse them
data:
  {{- range list "PGPASSWORD_SUPERUSER" "PGPASSWORD_STANDBY" "PGPASSWORD_APP" }}
  {{ . }}: {{ get $old . | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
{{- end }}
