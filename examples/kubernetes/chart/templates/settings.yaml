{{- include "spilo.defaults" . }}
{{- $settings := include "spilo.settings" . }}
{{- if ne $settings "{}" }}
{{- $configuration := dict "scope" (include "spilo.name" .) "kubernetes" (include "spilo.store" . | fromJson) }}
{{- $exists := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-leader" (include "spilo.name" .)) }}
# Writes the settings into a cluster that exists. It runs first, so that restarted Pods use the new parameters.
# An install over the state of an uninstalled release runs it last, because the Pod needs the release's rights.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "spilo.name" . }}-settings
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback{{ if $exists }},post-install{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    argocd.argoproj.io/hook: PostSync # Argo CD would also run pre-upgrade before the first install
spec:
  backoffLimit: 2
  template:
    metadata: {{ include "spilo.podMetadata" (list . "hook") }}
    spec:
      serviceAccountName: {{ include "spilo.serviceAccount" . | quote }}
      affinity: {{ include "spilo.helperAffinity" . }}
      {{- include "spilo.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: settings
          {{- include "spilo.container" . | nindent 10 }}
          command: [sh, -ec]
          args:
            - |
              unset SPILOCTL_CONFIG_FILE
              # A cluster that could not be created yet gets the settings at its creation. The upgrade may be the cure.
              ! spiloctl show-config 2>&1 | grep 'has no configuration' || exit 0
              printf %s "$SETTINGS" | spiloctl edit-config --force --apply -
          env:
            - {name: SPILO_CONFIGURATION, value: {{ toJson $configuration | quote }}}
            # Kubernetes reads $$ as $, and would replace $(NAME).
            - {name: SETTINGS, value: {{ replace "$" "$$" $settings | quote }}}
          resources: {{ include "spilo.helperResources" (list . .Values.hooks.resources) }}
{{- end }}
