# Each value that passes text on to Kubernetes.
commonLabels: {team: shop}
commonAnnotations: {owner: "a: b"}
podLabels: {cost-center: "42"}
podAnnotations: {mesh: "on"}
podSecurityContext: {supplementalGroups: [7]}
securityContext: {readOnlyRootFilesystem: false}
resources: {requests: {cpu: 1, memory: 2Gi, ephemeral-storage: 1Gi}, limits: {cpu: 2, memory: 2Gi}}
imagePullSecrets: [one, {name: two}]
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}]}
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - {weight: 1, podAffinityTerm: {topologyKey: rack, labelSelector: {matchLabels: {app: noisy}}}}
serviceAccount: {name: backups, annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::1:role/db"}}
service: {type: LoadBalancer, nodePort: 30432, loadBalancerSourceRanges: [10.0.0.0/8], annotations: {internal: "true"}}
replicaService: {type: NodePort, labels: {reads: "yes"}}
initContainers: [{name: first, image: example}]
sidecars: [{name: exporter, image: example}]
extraVolumes: [{name: keys, secret: {secretName: keys}}]
extraVolumeMounts: [{name: keys, mountPath: /keys}]
walVolume: {enabled: true, size: 2Gi, storageClass: fast}
tls: {secretName: certificate}
networkPolicy:
  enabled: true
  clients: [{podSelector: {matchLabels: {app: shop}}}]
  monitoring: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
  extraIngress: [{ports: [{port: 9187}]}]
router: {enabled: true, settings: {pool_size: 10}}
hooks: {podAnnotations: {mesh: "off"}}
roles: {shop: {}}
settings: {ttl: 20}
