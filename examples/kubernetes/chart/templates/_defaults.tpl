{{/* Adds the defaults that are missing in .Values. Each template begins with this one.
     `helm upgrade --reuse-values` replaces values.yaml by that of the installed chart, so each value that is newer than chart 0.3
     has its default here, too, unless the templates can do without the value. */}}
{{- define "spilo.defaults" -}}
{{- $defaults := `
affinity: {}
backups: {suffix: ""}
clone: {suffix: ""}
commonAnnotations: {}
commonLabels: {}
databases: {}
hooks: {timeoutSeconds: 3600}
networkPolicy: {}
podAnnotations: {}
podLabels: {}
podSecurityContext: {}
replicaService: {type: ClusterIP}
roles: {}
router: {replicas: 2, evictSilent: true, settings: {}, service: {type: ClusterIP}}
securityContext: {}
service: {type: ClusterIP}
serviceAccount: {create: true}
tls: {}
walVolume: {size: 10Gi}
` }}
{{- include "spilo.fill" (list .Values (fromYaml $defaults)) }}

{{- /* null removes a value. Helm itself does that only for the keys of values.yaml. */}}
{{- range $declared := list .Values.roles .Values.databases }}
  {{- range $name, $values := $declared }}
    {{- if kindIs "invalid" $values }}
      {{- $_ := unset $declared $name }}
    {{- end }}
  {{- end }}
{{- end }}
{{- include "spilo.chooseRouter" . }}
{{- end }}

{{/* (list VALUES DEFAULTS). Sprig's `merge` would also replace `false`. */}}
{{- define "spilo.fill" -}}
{{- $values := first . }}
{{- range $key, $default := last . }}
  {{- if kindIs "invalid" (index $values $key) }}
    {{- $_ := set $values $key $default }}
  {{- else if kindIs "map" $default }}
    {{- include "spilo.fill" (list (index $values $key) $default) }}
  {{- end }}
{{- end }}
{{- end }}
