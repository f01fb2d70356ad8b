# The objects that the Zalando operator makes for a cluster of two Pods, with the settings that examples/appliance/README.md asks for.
# operator_test.sh sets CONFIGMAPS.
apiVersion: v1
kind: ServiceAccount
metadata: {name: postgres-pod}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: postgres-pod}
rules:
  - {apiGroups: [""], resources: [endpoints, configmaps], verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
  - {apiGroups: [""], resources: [pods], verbs: [get, list, patch, update, watch]}
  - {apiGroups: [""], resources: [services], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: postgres-pod}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: postgres-pod}
subjects: [{kind: ServiceAccount, name: postgres-pod}]
---
apiVersion: v1
kind: Service
metadata: {name: acid, labels: {application: spilo, cluster-name: acid, spilo-role: master}}
spec: {ports: [{name: postgresql, port: 5432}]}
---
apiVersion: v1
kind: Service
metadata: {name: acid-repl, labels: {application: spilo, cluster-name: acid, spilo-role: replica}}
spec: {ports: [{name: postgresql, port: 5432}], selector: {application: spilo, cluster-name: acid, spilo-role: replica}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: acid}
spec:
  serviceName: acid
  replicas: 2
  updateStrategy: {type: OnDelete}
  selector: {matchLabels: {application: spilo, cluster-name: acid}}
  template:
    metadata: {labels: {application: spilo, cluster-name: acid, team: acid}}
    spec:
      serviceAccountName: postgres-pod
      terminationGracePeriodSeconds: 300
      securityContext: {fsGroup: 103}
      containers:
        - name: postgres
          image: spilo-appliance:latest
          imagePullPolicy: IfNotPresent
          ports: [{containerPort: 8008}, {containerPort: 5432}, {containerPort: 8080}]
          readinessProbe: {httpGet: {path: /readiness, port: 8008}, initialDelaySeconds: 6, periodSeconds: 10, timeoutSeconds: 5}
          resources: {requests: {cpu: 100m, memory: 100Mi}, limits: {cpu: "1", memory: 500Mi}}
          volumeMounts: [{name: pgdata, mountPath: /home/postgres/pgdata}, {name: dshm, mountPath: /dev/shm}]
          env:
            - {name: SCOPE, value: acid}
            - {name: PGROOT, value: /home/postgres/pgdata/pgroot}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: PGUSER_SUPERUSER, value: postgres}
            - {name: PGPASSWORD_SUPERUSER, value: one}
            - {name: PGUSER_STANDBY, value: standby}
            - {name: PGPASSWORD_STANDBY, value: two}
            - {name: KUBERNETES_SCOPE_LABEL, value: cluster-name}
            - {name: KUBERNETES_ROLE_LABEL, value: spilo-role}
            - {name: KUBERNETES_LABELS, value: '{"application":"spilo"}'}
            - {name: KUBERNETES_BOOTSTRAP_LABELS, value: '{"critical-operation":"true"}'}
            - {name: KUBERNETES_USE_CONFIGMAPS, value: "CONFIGMAPS"}
            - {name: DCS_ENABLE_KUBERNETES_API, value: "true"}
            - {name: PAM_OAUTH2, value: "https://tokens.invalid/info?access_token= uid realm=/employees"}
            - {name: HUMAN_ROLE, value: zalandos}
            - {name: ENABLE_WAL_PATH_COMPAT, value: "true"}
            - name: SPILO_CONFIGURATION
              value: >-
                {"postgresql": {"parameters": {"work_mem": "5MB"}}, "bootstrap": {"initdb": [{"auth-host": "scram-sha-256"}, {"auth-local": "trust"}],
                "dcs": {"failsafe_mode": false, "postgresql": {"parameters": {"max_connections": "110"}}}}}
            - {name: PATRONI_RESTAPI_ALLOWLIST, value: 10.77.0.0/24}
      volumes: [{name: dshm, emptyDir: {medium: Memory}}]
  volumeClaimTemplates:
    - metadata: {name: pgdata}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
