{{/* The checksum of the values. By it a Job knows whether the StatefulSet is the one that it was made for. */}}
{{- define "spilo.rolloutId" -}}
{{- if not (hasKey . "spiloRolloutId") }}
  {{- $_ := set . "spiloRolloutId" (list (include "spilo.name" .) .Chart.Version .Values | toJson | sha256sum | trunc 10) }}
{{- end }}
{{- .spiloRolloutId }}
{{- end }}

{{/* The value of the tag `parameters`. It shows that a member has loaded these parameters. */}}
{{- define "spilo.parametersTag" -}}
{{- with (include "spilo.parameters" . | fromJson).node }}v{{ toJson . | sha256sum | trunc 7 }}{{ end }}
{{- end }}

{{/* (list ROOT SUFFIX RULES ANNOTATIONS): a service account with these rights. */}}
{{- define "spilo.account" -}}
{{- $root := first . }}
{{- $metadata := include "spilo.metadata" (list $root (index . 1) (dict "annotations" (last .))) }}
{{- $name := ($metadata | fromJson).name -}}
apiVersion: v1
kind: ServiceAccount
metadata: {{ $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ $metadata }}
rules: {{ index . 2 | toJson }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote $root.Release.Namespace }}}]
{{- end }}

{{/* (list ROOT COMMAND SUFFIX ANNOTATIONS): a Job that runs `spilo-rollout COMMAND` with the service account of this suffix. */}}
{{- define "spilo.rolloutJob" -}}
{{- $root := first . }}
{{- $command := index . 1 }}
{{- $suffix := index . 2 }}
{{- $values := $root.Values }}
{{- $name := include "spilo.name" $root }}
{{- $id := include "spilo.rolloutId" $root }}
{{- $control := dict "libspilo/control" $name }}
{{- $metadata := include "spilo.metadata" (list $root "" (dict "labels" $control "annotations" (merge (dict "libspilo/rollout" $id) (last .)))) | fromJson }}
{{- /* `kubectl apply` can't change a Job, so each plan has its own. */}}
{{- $_ := set $metadata "name" (printf "%s-%s-%s" (trunc 44 $name) (eq $command "apply" | ternary "rollout" $command) $id) }}
{{- $plan := dict "id" $id "name" $name "nodes" (int $values.nodes) "timeout" (int $values.hooks.timeoutSeconds)
      "claims" (include "spilo.claimTemplates" $root | fromJsonArray) "settings" (include "spilo.settings" $root | fromJson)
      "parameters" (include "spilo.parametersTag" $root) }}
{{- $configuration := dict "scope" $name "kubernetes" (include "spilo.store" $root | fromJson) -}}
apiVersion: batch/v1
kind: Job
metadata: {{ toJson $metadata }}
spec:
  activeDeadlineSeconds: {{ add $values.hooks.timeoutSeconds 60 }}
  ttlSecondsAfterFinished: 86400
  # Status 1 is a refusal. A Pod that is killed has a successor, which continues its work.
  podFailurePolicy:
    rules:
      - {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}
      - {action: FailJob, onExitCodes: {operator: In, values: [1]}}
  template:
    metadata: {{ merge (dict "labels" $control) (include "spilo.podMetadata" (list $root "hook") | fromJson) | toJson }}
    spec:
      serviceAccountName: {{ $name }}{{ $suffix }}
      affinity: {{ include "spilo.helperAffinity" $root }}
      {{- include "spilo.pod" $root | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: {{ $command }}
          {{- include "spilo.container" $root | nindent 10 }}
          command: [sh, -c]
          args:
            - |
              program=/usr/libexec/spilo/spilo-rollout
              printf %s "$STORE" >/dev/shm/store.yml
              [ ! -x $program ] || exec $program {{ $command }} /dev/shm/store.yml
              echo "error: the image is older than the chart; set the value image to one of version {{ $root.Chart.Version }}" >&2
              exit 1
          {{- if eq $command "apply" }}
          # The login for the agents' REST API comes from these variables, as on the nodes.
          envFrom:
            - configMapRef: {name: {{ $name }}-env}
            - secretRef: {name: {{ include "spilo.passwordSecret" $root | quote }}}
            {{- with $values.envSecret }}
            - secretRef: {name: {{ quote . }}}
            {{- end }}
          {{- end }}
          env:
            - {name: STORE, value: {{ toJson $configuration | quote }}}
            # Kubernetes reads $$ as $, and would replace $(NAME).
            - {name: ROLLOUT, value: {{ toJson $plan | replace "$" "$$" | quote }}}
          resources: {{ include "spilo.helperResources" (list $root $values.hooks.resources) }}
{{- end }}
