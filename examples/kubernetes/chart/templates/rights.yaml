{{- include "spilo.defaults" . }}
{{- $name := include "spilo.name" . }}
{{- $account := include "spilo.serviceAccount" . }}
{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata: {{ set (include "spilo.metadata" (list . "" .Values.serviceAccount) | fromJson) "name" $account | toJson }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ include "spilo.metadata" (list . "") }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ $name }}-leader, {{ $name }}-config, {{ $name }}-failover, {{ $name }}-sync]
    verbs: [get, patch]
  # Kubernetes can't limit these verbs to several names.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [create, list, watch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  # All names that `nodes` allows: a Pod that an upgrade removes needs its rights until it has stopped.
  - apiGroups: [""]
    resources: [pods]
    resourceNames:
      {{- range until 15 }}
      - {{ $name }}-{{ . }}
      {{- end }}
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ include "spilo.metadata" (list . "") }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ quote $name }}}
subjects: [{kind: ServiceAccount, name: {{ quote $account }}, namespace: {{ quote .Release.Namespace }}}]
