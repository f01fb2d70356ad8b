{{- include "spilo.defaults" . }}
{{- with .Values.networkPolicy }}
{{- if .enabled }}
{{- $nodes := include "spilo.selector" $ | fromJson }}
{{- $routers := include "spilo.selectorOf" (list $ "router") | fromJson }}
{{- $watchers := list (dict "podSelector" (dict "matchLabels" (include "spilo.selectorOf" (list $ "watch") | fromJson))) }}
{{- $own := list }}
{{- range list $nodes $routers (include "spilo.selectorOf" (list $ "hook") | fromJson) }}
  {{- $own = append $own (dict "podSelector" (dict "matchLabels" .)) }}
{{- end }}
{{- /* A rule with an empty `from` would admit everything. */}}
{{- $clients := .clients | default (list (dict "podSelector" dict)) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{ include "spilo.metadata" (list $ "") }}
spec:
  podSelector: {matchLabels: {{ toJson $nodes }}}
  policyTypes: [Ingress]
  ingress:
    - {from: {{ toJson $own }}, ports: [{port: 5432}, {port: 8008}, {port: 8432}]} # 8432: backups from a replica
    - {from: {{ toJson $clients }}, ports: [{port: 5432}]}
    {{- if include "spilo.watchesRouters" $ }}
    - {from: {{ toJson $watchers }}, ports: [{port: 8008}]}
    {{- end }}
    {{- with .sidecars }}
    - {from: {{ toJson . }}, ports: [{port: 5432}, {port: 8008}]}
    {{- end }}
    {{- with .monitoring }}
    - {from: {{ toJson . }}, ports: [{port: 8008}]}
    {{- end }}
    {{- range .extraIngress }}
    - {{ toJson . }}
    {{- end }}
{{- if $.Values.router.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{ include "spilo.metadata" (list $ "-router") }}
spec:
  podSelector: {matchLabels: {{ toJson $routers }}}
  policyTypes: [Ingress]
  ingress:
    - from: {{ toJson $clients }}
      ports:
        {{- range include "spilo.routerPorts" $ | fromJsonArray }}
        - {port: {{ .port }}}
        {{- end }}
    - {from: {{ toJson $watchers }}, ports: [{port: 8009}]}
    {{- with .monitoring }}
    - {from: {{ toJson . }}, ports: [{port: 8009}]}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
