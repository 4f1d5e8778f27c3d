# Generated from deploy/helm/synaxis by tools/codegen/manifests.py. docs/kubernetes.md explains how to use it.
# Drains and the upgrade job evict pods, and this budget lets them stop only one at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: synaxis
  labels: {app.kubernetes.io/name: synaxis}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: synaxis}
