{{- $settings := include "spilo.settings" . }}
{{- if ne $settings "{}" }}
{{- $configuration := dict "scope" .Release.Name "kubernetes" (include "spilo.store" . | fromJson) }}
{{- $exists := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-leader" .Release.Name) }}
# Writes the settings into a cluster that exists. It runs first, so that restarted Pods use the new parameters.
# An install over the state of an uninstalled release runs it last, because the Pod needs the release's rights.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-settings
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback{{ if $exists }},post-install{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    argocd.argoproj.io/hook: PostSync # Argo CD would also run pre-upgrade before the first install
spec:
  backoffLimit: 2
  template:
    # This Pod does not get the labels of the nodes, because it would count as a member.
    spec:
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
          resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 64Mi}}
{{- end }}
