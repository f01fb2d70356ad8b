{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" .Release.Name) }}
  {{- fail "the name of the release becomes the name of a Service: begin it with a letter, and use no dot and at most 52 characters" }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ quote .Release.Name }}
  labels: {{- include "spilo.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "spilo.labels" . | nindent 4 }}
    role: primary
  # Only the label decides. A new primary was a replica that did not stream, so its last probe may have failed.
  publishNotReadyAddresses: true
  ports: [{name: postgresql, port: 5432}]
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-replicas
  labels: {{- include "spilo.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "spilo.labels" . | nindent 4 }}
    role: replica
  ports: [{name: postgresql, port: 5432}]
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-pods
  labels: {{- include "spilo.labels" . | nindent 4 }}
spec:
  clusterIP: None
  selector: {{- include "spilo.labels" . | nindent 4 }}
  publishNotReadyAddresses: true
  ports: [{name: postgresql, port: 5432}, {name: agent, port: 8008}]
