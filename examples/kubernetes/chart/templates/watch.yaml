{{- include "spilo.defaults" . }}
{{- /* Kubernetes needs 50 s to notice a lost machine. These Pods evict its router sooner, so that the router leaves its Service.
       Kubernetes can't limit that right to the routers, whose names are random. So only these Pods have it: they open no port. */}}
{{- if include "spilo.watchesRouters" . }}
{{- $name := include "spilo.name" . }}
{{- $selector := dict "matchLabels" (include "spilo.selectorOf" (list . "watch") | fromJson) }}
{{- $rules := list (dict "apiGroups" (list "") "resources" (list "pods") "verbs" (list "list"))
      (dict "apiGroups" (list "") "resources" (list "pods/eviction") "verbs" (list "create")) }}
{{- $apart := list }}
{{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
  {{- $apart = append $apart (dict "weight" 100 "podAffinityTerm" (dict "topologyKey" . "labelSelector" $selector)) }}
{{- end }}
{{ include "spilo.account" (list . "-watch" $rules dict) }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{ include "spilo.metadata" (list . "-watch") }}
spec:
  replicas: 2 # one of them can be on the lost machine
  selector: {{ toJson $selector }}
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}} # beside both old Pods, both new ones could get the same machine
  template:
    metadata: {{ include "spilo.podMetadata" (list . "watch") }}
    spec:
      serviceAccountName: {{ $name }}-watch
      {{- include "spilo.pod" . | nindent 6 }}
      affinity: {{ set (include "spilo.helperAffinity" . | fromJson) "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" $apart) | toJson }}
      containers:
        - name: watch
          {{- include "spilo.container" . | nindent 10 }}
          command: [/usr/libexec/spilo/spilo-rollout, watch, {{ quote $name }}, $(MACHINE)]
          env: [{name: MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
          resources: {{ include "spilo.helperResources" (list . (dict "cpu" "50m" "memory" "64Mi") .Values.hooks.resources) }}
{{- end }}
