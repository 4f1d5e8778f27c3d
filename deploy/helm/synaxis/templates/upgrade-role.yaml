{{- $name := include "synaxis.name" . }}
{{- /* Spare names let a user of the plain manifests add nodes without editing the role. */}}
{{- $pods := list }}
{{- range until (int (max .Values.replicas 7)) }}{{ $pods = append $pods (printf "%s-%d" $name .) }}{{ end -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-upgrade
  labels: {{ include "synaxis.jobLabels" . }}
---
# The upgrade job may list the pods of the namespace, and delete only those of this cluster.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-upgrade
  labels: {{ include "synaxis.jobLabels" . }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [list], resourceNames: [{{ $name }}]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - apiGroups: [""]
    resources: [pods]
    verbs: [delete]
    resourceNames: [{{ join ", " $pods }}]
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
    resourceNames: [{{ join ", " $pods }}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-upgrade
  labels: {{ include "synaxis.jobLabels" . }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-upgrade}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-upgrade}
