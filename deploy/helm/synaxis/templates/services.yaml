{{- $name := include "synaxis.name" . -}}
# Clients use this Service, which leads to any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ include "synaxis.labels" . }}
spec:
  selector: {{ include "synaxis.labels" . }}
  ports:
    - {name: resp, port: 7379, targetPort: resp}
    - {name: sentinel, port: 26379, targetPort: sentinel}
    - {name: http, port: 8000, targetPort: http}
---
# This Service gives each pod a DNS name before it is ready, because the nodes need each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {app.kubernetes.io/name: {{ $name }}, app.kubernetes.io/component: nodes}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "synaxis.labels" . }}
  ports:
    - {name: peers, port: 7380, targetPort: peers}
    - {name: http, port: 8000, targetPort: http}
