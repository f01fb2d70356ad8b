{{- if not .Values.passwordSecret }}
{{- $name := printf "%s-passwords" .Release.Name }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- if and (not $old) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" .Release.Name)) }}
  {{- fail (printf "the volume data-%s-0 exists, but the Secret %s does not, and new passwords would not fit its data; set passwordSecret to a Secret with the old passwords" .Release.Name $name) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "spilo.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep # the volumes outlive `helm uninstall`, and their data need these passwords
immutable: true # `helm template` generates other passwords each time; the API server must refuse them
data:
  {{- range list "PGPASSWORD_SUPERUSER" "PGPASSWORD_STANDBY" "PGPASSWORD_APP" }}
  {{ . }}: {{ get $old . | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
{{- end }}
