{{- include "spilo.defaults" . }}
{{- with .Values.router }}
{{- if .enabled }}
{{- $name := include "spilo.name" $ }}
{{- $metadata := include "spilo.metadata" (list $ "-router") }}
{{- $selector := dict "matchLabels" (include "spilo.selectorOf" (list $ "router") | fromJson) }}
{{- $settings := mergeOverwrite (dict "access" (list "hostssl all all all scram-sha-256") "shutdown_timeout" 120) .settings }}
{{- $fixed := dict "listen" "*" "status_listen" "*:8009" "run_dir" "/dev/shm/router" "certfile" "/etc/spilo/tls/tls.crt" "keyfile" "/etc/spilo/tls/tls.key" }}
{{- $_ := set $settings "pooling" (include "spilo.routerPools" $ | eq "true") }}
{{- $configuration := dict "scope" $name "kubernetes" (include "spilo.store" $ | fromJson) "router" (merge $fixed $settings)
      "postgresql" (dict "authentication" (dict "router" (dict "sslmode" "require"))) | toPrettyJson }}
apiVersion: v1
kind: ConfigMap
metadata: {{ $metadata }}
data:
  router.yml: {{ toJson $configuration }}
{{- if not $.Values.passwordSecret }}
{{- $old := (lookup "v1" "Secret" $.Release.Namespace (printf "%s-router" $name)).data | default dict }}
---
apiVersion: v1
kind: Secret
metadata: {{ include "spilo.metadata" (list $ "-router" (dict "annotations" (dict "helm.sh/resource-policy" "keep"))) }}
immutable: true # running nodes and routers must agree on this password
data:
  SPILO_ROUTER_PASSWORD: {{ $old.SPILO_ROUTER_PASSWORD | default (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
{{- if not $.Values.tls.secretName }}
{{- $pair := (lookup "v1" "Secret" $.Release.Namespace (printf "%s-router-tls" $name)).data }}
{{- if not $pair }}
  {{- $made := genSelfSignedCert (printf "%s-router" $name) nil (list (printf "%s-router.%s.svc" $name $.Release.Namespace)) 3650 }}
  {{- $pair = dict "tls.crt" (b64enc $made.Cert) "tls.key" (b64enc $made.Key) }}
{{- end }}
---
# A node makes its own certificate, but the router does not.
apiVersion: v1
kind: Secret
metadata: {{ include "spilo.metadata" (list $ "-router-tls") }}
type: kubernetes.io/tls
data: {{ toJson $pair }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{ $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ $metadata }}
rules:
  - {apiGroups: [""], resources: [configmaps], verbs: [get], resourceNames: [{{ $name }}-leader]}
  - {apiGroups: [""], resources: [configmaps], verbs: [list, watch]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-router}
subjects: [{kind: ServiceAccount, name: {{ $name }}-router, namespace: {{ quote $.Release.Namespace }}}]
---
apiVersion: v1
kind: Service
metadata: {{ include "spilo.metadata" (list $ "-router" .service) }}
spec:
  selector: {{ toJson $selector.matchLabels }}
  {{- $ports := include "spilo.routerPorts" $ | fromJsonArray }}
  {{- include "spilo.exposure" (list .service $ports) | trim | nindent 2 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{ $metadata }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow # without a primary no router is ready, and the budget would block each drain
  selector: {{ toJson $selector }}
---
{{- /* The scheduler ignores both spread constraints if the machines have no zone, so the routers of one version also avoid each other. */}}
{{- $version := dict "libspilo/router-version" (print (.image | default $.Values.image) $configuration | sha256sum | trunc 10) }}
{{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (merge dict $version $selector.matchLabels)) }}
{{- $rules := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $apart)) }}
apiVersion: apps/v1
kind: Deployment
metadata: {{ $metadata }}
spec:
  replicas: {{ int .replicas }}
  selector: {{ toJson $selector }}
  strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  template:
    metadata: {{ include "spilo.podMetadata" (list $ "router" (dict "checksum/configuration" (sha256sum $configuration))) | fromJson | merge (dict "labels" (deepCopy $version)) | toJson }}
    spec:
      serviceAccountName: {{ $name }}-router
      {{- include "spilo.pod" $ | nindent 6 }}
      terminationGracePeriodSeconds: {{ add $settings.shutdown_timeout 15 }}
      affinity: {{ .affinity | default (set (include "spilo.helperAffinity" $ | fromJson) "podAntiAffinity" $rules) | toJson }}
      topologySpreadConstraints:
        {{- /* If the old Pods counted in an upgrade, both new ones could land on the one machine without an old router. */}}
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - {topologyKey: {{ . }}, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, labelSelector: {{ toJson $selector }}, matchLabelKeys: [pod-template-hash]}
        {{- end }}
      containers:
        - name: router
          image: {{ .image | default $.Values.image | quote }}
          imagePullPolicy: {{ quote $.Values.imagePullPolicy }}
          securityContext: {{ include "spilo.containerSecurity" $ }}
          command: [spilo-router, /etc/spilo/router/router.yml]
          env:
            - name: SPILO_ROUTER_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "spilo.routerSecret" $ | quote }}, key: SPILO_ROUTER_PASSWORD}}
            {{- include "spilo.zoneVariable" $ | nindent 12 }}
          ports:
            {{- range $ports }}
            - {name: {{ .name }}, containerPort: {{ .port }}}
            {{- end }}
            - {name: status, containerPort: 8009}
          livenessProbe: {httpGet: {path: /liveness, port: status}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /health, port: status}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 3}
          # An idle router ends at once on SIGTERM, but kube-proxy sends it new clients for another moment.
          lifecycle: {preStop: {exec: {command: [sleep, "3"]}}}
          resources: {{ include "spilo.helperResources" (list $ .resources) }}
          volumeMounts:
            - {name: configuration, mountPath: /etc/spilo/router, readOnly: true}
            - {name: tls, mountPath: /etc/spilo/tls, readOnly: true}
      volumes:
        - {name: configuration, configMap: {name: {{ $name }}-router}}
        - {name: tls, secret: {secretName: {{ $.Values.tls.secretName | default (printf "%s-router-tls" $name) | quote }}}}
{{- end }}
{{- end }}
