{{- $labels := include "spilo.labels" . | fromYaml }}
{{- $selector := dict "matchLabels" $labels | toJson }}
{{- $leader := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-leader" .Release.Name) | dig "metadata" "annotations" "leader" "" }}
{{- if ge (splitList "-" $leader | last | atoi) (int .Values.nodes) }}
  {{- fail (printf "nodes=%d would remove the leader %s, and the other nodes may lack its commits; keep the number of nodes, or first run `spiloctl switchover --candidate %s-0`" (int .Values.nodes) $leader .Release.Name) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote .Release.Name }}
  labels: {{ toJson $labels }}
spec:
  serviceName: {{ .Release.Name }}-pods
  replicas: {{ int .Values.nodes }}
  # After a stop of all Pods, the first one may have to wait for a later one that has newer data.
  podManagementPolicy: Parallel
  # Gives the leader time to make a restarted replica synchronous again, before an upgrade stops the next Pod.
  minReadySeconds: 5
  selector: {{ $selector }}
  template:
    metadata:
      labels: {{ toJson $labels }}
      annotations:
        checksum/variables: {{ print (include "spilo.variables" .) (toJson .Values.parameters) | sha256sum | quote }}
    spec:
      {{- include "spilo.pod" . | nindent 6 }}
      # On SIGTERM the leader hands over, after a checkpoint that can take minutes.
      terminationGracePeriodSeconds: 300
      affinity:
        podAntiAffinity:
          {{- if eq .Values.spread.machines "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {{ $selector }}}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {{ $selector }}}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ eq .Values.spread.zones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector: {{ $selector }}
      containers:
        - name: postgres
          {{- include "spilo.container" . | nindent 10 }}
          ports: [{name: postgresql, containerPort: 5432}, {name: agent, containerPort: 8008}]
          envFrom:
            - configMapRef: {name: {{ .Release.Name }}-env}
            - secretRef: {name: {{ .Values.passwordSecret | default (printf "%s-passwords" .Release.Name) | quote }}}
            {{- with .Values.envSecret }}
            - secretRef: {name: {{ quote . }}}
            {{- end }}
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          # /liveness fails only if the agent hangs. It does not depend on the API server or on PostgreSQL.
          startupProbe: {httpGet: {path: /liveness, port: agent}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 300}
          livenessProbe: {httpGet: {path: /liveness, port: agent}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readiness, port: agent}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 3}
          resources: {{ .Values.resources | default dict | toJson }}
          volumeMounts:
            - {name: data, mountPath: /home/postgres/pgdata}
            - {name: memory, mountPath: /dev/shm}
            {{- if .Values.backups.claim }}
            - {name: backups, mountPath: /backups}
            {{- end }}
      volumes:
        - {name: memory, emptyDir: {medium: Memory}}
        {{- with .Values.backups.claim }}
        - {name: backups, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ quote .Values.volume.size }}}}
        {{- with .Values.volume.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote .Release.Name }}
  labels: {{ toJson $labels }}
spec:
  maxUnavailable: 1
  selector: {{ $selector }}
