{{- include "spilo.defaults" . }}
{{- /* The two Jobs that carry out a change of the release. examples/kubernetes/rollout/README.md tells how they work. */}}
{{- $name := include "spilo.name" . }}
{{- $templates := include "spilo.claimTemplates" . | fromJsonArray }}

{{- /* The Job `check` must accept an earlier size, because it also runs for a rollback. This check runs only for an upgrade. */}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "volumeClaimTemplates" list }}
{{- range $wanted := $templates }}
  {{- $size := $wanted.spec.resources.requests.storage }}
  {{- range $installed }}
    {{- if eq .metadata.name $wanted.metadata.name }}
      {{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "%s-%s-0" .metadata.name $name) | default . }}
      {{- $present := $claim.spec.resources.requests.storage }}
      {{- if lt (include "spilo.bytes" $size | int64) (min (include "spilo.bytes" $present) (include "spilo.bytes" .spec.resources.requests.storage)) }}
        {{- fail (printf "the volume %s has %s, and Kubernetes can't shrink it to %s; keep its size, or install a clone with smaller volumes" .metadata.name $present $size) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- $pods := list }}
{{- $claims := list }}
{{- range $ordinal := until (int .Values.nodes) }}
  {{- $pods = append $pods (printf "%s-%d" $name $ordinal) }}
  {{- range $templates }}
    {{- $claims = append $claims (printf "%s-%s" .metadata.name (last $pods)) }}
  {{- end }}
{{- end }}
{{- $state := list }}
{{- range list "leader" "config" "failover" "sync" }}
  {{- $state = append $state (printf "%s-%s" $name .) }}
{{- end }}

{{- define "spilo.rightsOfBothJobs" }}
- {apiGroups: [""], resources: [configmaps], verbs: [get], resourceNames: {{ toJson .state }}}
- {apiGroups: [""], resources: [configmaps], verbs: [list, watch]}
- {apiGroups: [""], resources: [pods], verbs: [list]}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, patch], resourceNames: {{ toJson .claims }}}
- {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ quote .name }}]}
{{- end }}

{{- define "spilo.rightsOfCheck" }}
{{- include "spilo.rightsOfBothJobs" . }}
- {apiGroups: [apps], resources: [statefulsets], verbs: [patch, delete], resourceNames: [{{ quote .name }}]}
- {apiGroups: [apps], resources: [statefulsets], verbs: [create]}
- {apiGroups: [batch], resources: [jobs], verbs: [list, delete]}
{{- end }}

{{- define "spilo.rightsOfApply" }}
{{- include "spilo.rightsOfBothJobs" . }}
- {apiGroups: [""], resources: [configmaps], verbs: [patch], resourceNames: {{ toJson .state }}}
- {apiGroups: [""], resources: [pods], verbs: [get, patch, delete], resourceNames: {{ toJson .pods }}}
- {apiGroups: [""], resources: [pods/eviction], verbs: [create], resourceNames: {{ toJson .pods }}}
{{- end }}

{{- $names := dict "name" $name "pods" $pods "claims" $claims "state" $state }}
{{- $removed := dict "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $before := merge (dict "helm.sh/hook" "pre-upgrade,pre-rollback" "argocd.argoproj.io/hook" "PreSync") $removed }}
{{- /* Argo CD runs a PostSync hook only if all Pods are ready, so such a hook could not replace a broken Pod. */}}
{{- $after := merge (dict "helm.sh/hook" "post-install,post-upgrade,post-rollback" "argocd.argoproj.io/hook" "Sync") $removed }}
{{- $logged := dict "helm.sh/hook-output-log-policy" "hook-failed" }}
{{- $briefly := dict "helm.sh/hook-weight" "-2" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded,hook-failed" }}
# The rights of the check exist only while it runs. Helm deletes any object that has a hook's name, so this name has a dot:
# no cluster can have it.
{{ include "spilo.account" (list . ".spilo-check" (include "spilo.rightsOfCheck" $names | fromYamlArray) (merge $briefly $before)) }}
---
{{ include "spilo.rolloutJob" (list . "check" ".spilo-check" (merge (dict "helm.sh/hook-weight" "-1") $before $logged)) }}
---
# These rights stay, so that a rollout goes on after Helm has stopped waiting for it.
{{ include "spilo.account" (list . "-rollout" (include "spilo.rightsOfApply" $names | fromYamlArray) dict) }}
---
{{ include "spilo.rolloutJob" (list . "apply" "-rollout" (merge dict $after $logged)) }}
---
# The agents take orders from the addresses behind this name: those of the Jobs, and of the nodes. Without the nodes the name would
# vanish with the last Job, and the agents would keep trusting that Job's address.
apiVersion: v1
kind: Service
metadata: {{ include "spilo.metadata" (list . "-control") }}
spec:
  clusterIP: None
  selector: {libspilo/control: {{ quote $name }}}
  publishNotReadyAddresses: true
  ports: [{name: agent, port: 8008}]
