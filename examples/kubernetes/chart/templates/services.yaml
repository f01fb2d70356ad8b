{{- include "spilo.defaults" . }}
{{- $selector := include "spilo.selector" . | fromJson }}
apiVersion: v1
kind: Service
metadata: {{ include "spilo.metadata" (list . "" .Values.service) }}
spec:
  selector: {{ merge (dict "role" "primary") $selector | toJson }}
  # Only the label decides. A new primary was a replica that did not stream, so its last probe may have failed.
  publishNotReadyAddresses: true
  {{- include "spilo.exposure" (list .Values.service (list (dict "name" "postgresql" "port" 5432))) | trim | nindent 2 }}
---
apiVersion: v1
kind: Service
metadata: {{ include "spilo.metadata" (list . "-replicas" .Values.replicaService) }}
spec:
  selector: {{ merge (dict "role" "replica") $selector | toJson }}
  {{- include "spilo.exposure" (list .Values.replicaService (list (dict "name" "postgresql" "port" 5432))) | trim | nindent 2 }}
---
apiVersion: v1
kind: Service
metadata: {{ include "spilo.metadata" (list . "-pods") }}
spec:
  clusterIP: None
  selector: {{ toJson $selector }}
  publishNotReadyAddresses: true
  ports: [{name: postgresql, port: 5432}, {name: agent, port: 8008}]
