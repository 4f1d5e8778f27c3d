# Generated from deploy/helm/synaxis by tools/codegen/manifests.py. docs/kubernetes.md explains how to use it.
# Clients use this Service, which leads to any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: synaxis
  labels: {app.kubernetes.io/name: synaxis}
spec:
  selector: {app.kubernetes.io/name: synaxis}
  ports:
    - {name: resp, port: 7379, targetPort: resp}
    - {name: sentinel, port: 26379, targetPort: sentinel}
    - {name: http, port: 8000, targetPort: http}
---
# This Service gives each pod a DNS name before it is ready, because the nodes need each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: synaxis-nodes
  labels: {app.kubernetes.io/name: synaxis, app.kubernetes.io/component: nodes}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: synaxis}
  ports:
    - {name: peers, port: 7380, targetPort: peers}
    - {name: http, port: 8000, targetPort: http}
