{{- include "spilo.defaults" . }}
{{- $name := include "spilo.name" . }}
{{- $selector := dict "matchLabels" (include "spilo.selector" . | fromJson) }}

{{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
{{- $rules := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $apart)) }}
{{- if eq .Values.spread.machines "required" }}
  {{- $rules = dict "requiredDuringSchedulingIgnoredDuringExecution" (list $apart) }}
{{- end }}
{{- $affinity := deepCopy .Values.affinity }}
{{- range $kind, $terms := $affinity.podAntiAffinity }}
  {{- $_ := set $rules $kind (concat (get $rules $kind | default list) $terms) }}
{{- end }}
{{- $_ := set $affinity "podAntiAffinity" $rules }}
{{- $zones := dict "topologyKey" "topology.kubernetes.io/zone" "maxSkew" 1 "labelSelector" $selector
      "whenUnsatisfiable" (eq .Values.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway") }}

{{- /* Files in /dev/shm count as the container's memory, and outlive a server that is killed for them. */}}
{{- $memory := dig "limits" "memory" "4Gi" (.Values.resources | default dict) | include "spilo.bytes" }}
{{- $sharedMemory := .Values.sharedMemory | default (printf "%dMi" (div $memory (mul 4 1024 1024) | max 16)) }}
{{- $checksum := include "spilo.variables" . | sha256sum }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{ include "spilo.metadata" (list . "" (dict "annotations" (dict "libspilo/chart" .Chart.Name "libspilo/rollout" (include "spilo.rolloutId" .)))) }}
spec:
  serviceName: {{ $name }}-pods
  replicas: {{ int .Values.nodes }}
  # After a stop of all Pods, the first one may have to wait for a later one that has newer data.
  podManagementPolicy: Parallel
  # Kubernetes would replace the Pods by their numbers, whatever their roles are. The Job in rollout.yaml replaces them.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  selector: {{ toJson $selector }}
  template:
    metadata: {{ include "spilo.podMetadata" (list . "node" (dict "checksum/variables" $checksum "kubectl.kubernetes.io/default-container" "postgres")) }}
    spec:
      serviceAccountName: {{ include "spilo.serviceAccount" . | quote }}
      {{- include "spilo.pod" . | nindent 6 }}
      # On SIGTERM the leader hands over, after a checkpoint that can take minutes.
      terminationGracePeriodSeconds: 300
      affinity: {{ toJson $affinity }}
      topologySpreadConstraints: {{ .Values.topologySpreadConstraints | default (list $zones) | toJson }}
      {{- with .Values.initContainers }}
      initContainers: {{- include "spilo.usersContainers" (list $ .) | trim | nindent 8 }}
      {{- end }}
      containers:
        - name: postgres
          {{- include "spilo.container" . | nindent 10 }}
          ports: [{name: postgresql, containerPort: 5432}, {name: agent, containerPort: 8008}]
          envFrom:
            - configMapRef: {name: {{ $name }}-env}
            - secretRef: {name: {{ include "spilo.passwordSecret" . | quote }}}
            {{- with .Values.envSecret }}
            - secretRef: {name: {{ quote . }}}
            {{- end }}
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- include "spilo.zoneVariable" . | nindent 12 }}
            - {name: RESTAPI_LOGIN, value: {{ dig "RESTAPI_LOGIN" true (.Values.env | default dict) | quote }}} # in addition to the chart's allowlist
            - {name: PGPASSWORD_APP, valueFrom: {configMapKeyRef: {name: {{ $name }}-files, key: PGPASSWORD_APP, optional: true}}}
            {{- if not .Values.passwordSecret }}
            - {name: SPILO_PROXY_PASSWORD, valueFrom: {secretKeyRef: {name: {{ $name }}-sidecar, key: SPILO_PROXY_PASSWORD, optional: true}}}
            {{- end }}
            # The paths stand beside their mounts: an old Pod whose container restarts already reads the new ConfigMap.
            - {name: AGENT_CONFIGURATION_FILE, value: /etc/spilo/files/agent.json}
            - {name: DECLARATIONS_FILE, value: /etc/spilo/files/declarations.json}
            {{- if .Values.tls.secretName }}
            - {name: SSL_CERTIFICATE_FILE, value: /etc/spilo/tls/tls.crt}
            - {name: SSL_PRIVATE_KEY_FILE, value: /etc/spilo/tls/tls.key}
            {{- end }}
            {{- if .Values.walVolume.enabled }}
            - {name: PGWAL, value: /home/postgres/pgwal/wal}
            {{- end }}
          # /liveness fails only if the agent hangs. It does not depend on the API server or on PostgreSQL.
          startupProbe: {httpGet: {path: /liveness, port: agent}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 300}
          livenessProbe: {httpGet: {path: /liveness, port: agent}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readiness, port: agent}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 3}
          resources: {{ .Values.resources | default dict | toJson }}
          volumeMounts:
            - {name: data, mountPath: /home/postgres/pgdata}
            - {name: memory, mountPath: /dev/shm}
            - {name: tmp, mountPath: /tmp}
            - {name: files, mountPath: /etc/spilo/files, readOnly: true}
            {{- if .Values.walVolume.enabled }}
            - {name: wal, mountPath: /home/postgres/pgwal}
            {{- end }}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/spilo/tls, readOnly: true}
            {{- end }}
            {{- if .Values.backups.claim }}
            - {name: backups, mountPath: /backups}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- include "spilo.usersContainers" (list $ .) | trim | nindent 8 }}
        {{- end }}
      volumes:
        - {name: memory, emptyDir: {medium: Memory, sizeLimit: {{ quote $sharedMemory }}}}
        - {name: tmp, emptyDir: {}}
        # One volume, so that a file and the password that it names appear together. A missing Secret must not stop a node.
        - name: files
          projected:
            defaultMode: {{ kindIs "invalid" .Values.group | ternary 0o444 0o440 }} # without fsGroup the files belong to root
            sources:
              - configMap: {name: {{ $name }}-files}
              - secret: {name: {{ include "spilo.routerSecret" . | quote }}, optional: true, items: [{key: SPILO_ROUTER_PASSWORD, path: router}]}
              {{- range include "spilo.logins" . | fromJson }}
              - secret: {name: {{ quote .secret }}, optional: true, items: [{key: password, path: {{ .file }}}]}
              {{- end }}
        {{- with .Values.tls.secretName }}
        - {name: tls, secret: {secretName: {{ quote . }}}}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
        {{- with .Values.backups.claim }}
        - {name: backups, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
  volumeClaimTemplates: {{ include "spilo.claimTemplates" . }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{ include "spilo.metadata" (list . "") }}
spec:
  maxUnavailable: 1
  selector: {{ toJson $selector }}
