{{- include "spilo.defaults" . }}
{{- /* Refuses values that would do harm. `helm template` sees no objects, so it makes only the checks of the values themselves. */}}
{{- $name := include "spilo.name" . }}
{{- $namespace := .Release.Namespace }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $name) }}
  {{- fail (printf "%s becomes the name of a Service: begin it with a letter, and use no dot and at most 52 characters; fullnameOverride sets another name" $name) }}
{{- end }}

{{- range $value, $labels := pick .Values "podLabels" "commonLabels" }}
  {{- range $label, $_ := pick $labels "app.kubernetes.io/name" "app.kubernetes.io/instance" "cluster-name" "role" }}
    {{- fail (printf "%s has the label %s, by which the chart finds its Pods; remove it" $value $label) }}
  {{- end }}
{{- end }}

{{- range $role, $values := .Values.roles }}
  {{- if has $role (list (dig "PGUSER_SUPERUSER" "postgres" ($.Values.env | default dict)) (dig "PGUSER_STANDBY" "standby" ($.Values.env | default dict)) "spilo_router" "spilo_proxy") }}
    {{- fail (printf "the role %s belongs to the cluster itself, and can't be declared; remove it from `roles`" $role) }}
  {{- end }}
{{- end }}
{{- if and (hasKey .Values.databases "app") (not (and (hasKey .Values.roles "app") (dig "app" "owner" "" .Values.databases))) }}
  {{- fail "a declared database app replaces the default one; also set roles.app.login=true and databases.app.owner=app" }}
{{- end }}

{{- /* Another name would start an empty cluster in place of the installed one. */}}
{{- $installed := dict }}
{{- range (lookup "apps/v1" "StatefulSet" $namespace "").items }}
  {{- $annotations := .metadata.annotations | default dict }}
  {{- if eq .metadata.name $name }}
    {{- $installed = . }}
  {{- else if and (eq (get $annotations "meta.helm.sh/release-name") $.Release.Name)
                  (eq (dig "labels" "app.kubernetes.io/name" "" .metadata) "spilo")
                  (eq (dig "libspilo/chart" $.Chart.Name $annotations) $.Chart.Name) }}
    {{- fail (printf "the cluster %s can't be renamed to %s, because its volumes have its name; set fullnameOverride=%s" .metadata.name $name .metadata.name) }}
  {{- end }}
{{- end }}

{{- /* Each alias of this chart finds the volumes of chart 0.3. All charts of a release share the map .Release. */}}
{{- $mark := printf "spilo/%s" $name }}
{{- $other := get .Release $mark }}
{{- if not (or $other .Values.fullnameOverride) }}
  {{- $other = dig "metadata" "annotations" "libspilo/chart" "" $installed }}
{{- end }}
{{- if and $other (ne $other .Chart.Name) }}
  {{- fail (printf "the dependencies %s and %s would both run the cluster %s; set fullnameOverride of the new one to another name" $other .Chart.Name $name) }}
{{- end }}
{{- $_ := set .Release $mark .Chart.Name }}

{{- $isNamed := or .Values.nameOverride .Values.fullnameOverride }}
{{- if and (include "spilo.isDependency" .) .Values.passwordSecret (not $isNamed) (not (include "spilo.seesCluster" .)) }}
  {{- fail (printf "`helm template` can't see the name of an installed cluster; set fullnameOverride to %s if chart 0.3 has installed it, otherwise to %s" .Release.Name $name) }}
{{- end }}

{{- /* The agents would write into any ConfigMap that has one of their four names. */}}
{{- $state := dict }}
{{- $left := list }}
{{- range list "leader" "config" "failover" "sync" }}
  {{- $object := lookup "v1" "ConfigMap" $namespace (printf "%s-%s" $name .) }}
  {{- if and $object (or (ne (dig "metadata" "labels" "app.kubernetes.io/name" "" $object) "spilo") $object.data $object.binaryData) (not $installed) }}
    {{- fail (printf "the ConfigMap %s-%s belongs to something else, but the cluster needs this name for its state; use another name for the release, or set fullnameOverride" $name .) }}
  {{- end }}
  {{- $_ := set $state . $object }}
  {{- $left = dig "metadata" "name" "" $object | append $left | compact }}
{{- end }}

{{- $leader := dig "leader" "metadata" "annotations" "leader" "" $state }}
{{- if ge (splitList "-" $leader | last | atoi) (int .Values.nodes) }}
  {{- fail (printf "nodes=%d would remove the leader %s, and the other nodes may lack its commits; keep the number of nodes, or first run `spiloctl switchover --candidate %s-0`" (int .Values.nodes) $leader $name) }}
{{- end }}

{{- /* Nodes that find a state create no cluster and no clone. Without data they can only restore its latest backup. */}}
{{- if and $state.leader (not $installed) }}
  {{- $hasData := false }}
  {{- range (lookup "v1" "PersistentVolumeClaim" $namespace "").items }}
    {{- $hasData = or $hasData (regexMatch (printf "^data-%s-[0-9]+$" $name) .metadata.name) }}
  {{- end }}
  {{- $hasBackups := or .Values.backups.repository .Values.backups.claim .Values.env .Values.envSecret }}
  {{- $hasPasswords := lookup "v1" "Secret" $namespace (include "spilo.passwordSecret" .) }}
  {{- if not (or $hasData (and $hasBackups $hasPasswords (not .Values.clone.release) (not .Values.clone.host))) }}
    {{- fail (printf "the volumes of the cluster %s are gone, but its state is left; run `kubectl -n %s delete configmap %s`, and install again. To restore its backups, add clone.release=%s" $name $namespace (join " " $left) $name) }}
  {{- end }}
{{- end }}

{{- if .Values.router.enabled }}
  {{- if and $installed (not (hasKey $installed.spec.template.metadata.labels "cluster-name")) }}
    {{- fail "the nodes of chart 0.3 can't admit a router; upgrade without router.enabled first" }}
  {{- end }}
  {{- $secret := lookup "v1" "Secret" $namespace (include "spilo.routerSecret" .) }}
  {{- if and $secret (not (dig "data" "SPILO_ROUTER_PASSWORD" "" $secret)) }}
    {{- fail (printf "the router needs a password; add the key SPILO_ROUTER_PASSWORD to the Secret %s" $secret.metadata.name) }}
  {{- end }}
{{- end }}
