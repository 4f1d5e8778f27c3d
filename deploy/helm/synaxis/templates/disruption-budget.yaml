# Drains and the upgrade job evict pods, and this budget lets them stop only one at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "synaxis.name" . }}
  labels: {{ include "synaxis.labels" . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "synaxis.labels" . }}
