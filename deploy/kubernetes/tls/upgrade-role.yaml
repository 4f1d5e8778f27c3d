# Generated from deploy/helm/synaxis by tools/codegen/manifests.py. docs/kubernetes.md explains how to use it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: synaxis-upgrade
  labels: {app.kubernetes.io/name: synaxis-job}
---
# The upgrade job may list the pods of the namespace, and delete only those of this cluster.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: synaxis-upgrade
  labels: {app.kubernetes.io/name: synaxis-job}
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [list], resourceNames: [synaxis]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - apiGroups: [""]
    resources: [pods]
    verbs: [delete]
    resourceNames: [synaxis-0, synaxis-1, synaxis-2, synaxis-3, synaxis-4, synaxis-5, synaxis-6]
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
    resourceNames: [synaxis-0, synaxis-1, synaxis-2, synaxis-3, synaxis-4, synaxis-5, synaxis-6]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: synaxis-upgrade
  labels: {app.kubernetes.io/name: synaxis-job}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: synaxis-upgrade}
subjects:
  - {kind: ServiceAccount, name: synaxis-upgrade}
