# Generated from deploy/helm/synaxis by tools/codegen/manifests.py. docs/kubernetes.md explains how to use it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: synaxis
  labels: {app.kubernetes.io/name: synaxis}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: synaxis}
  policyTypes: [Ingress]
  ingress:
    # Nodes reach the peer port. `synaxis status` in a node's pod also connects to the other nodes' RESP ports.
    - ports: [{port: 7380}, {port: 7379}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: synaxis}
    # Gateways reach it too, but the nodes admit only those that have GATEWAY_SECRET.
    - ports: [{port: 7380}]
      from:
        - podSelector:
            matchLabels: {synaxis-gateway: "true"}
    - ports: [{port: 7379}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: synaxis-job}
    # This rule is for clients. Without a `from` list, it admits everybody.
    - ports: [{port: 7379}, {port: 26379}, {port: 8000}]
    - ports: [{port: 8001}]
