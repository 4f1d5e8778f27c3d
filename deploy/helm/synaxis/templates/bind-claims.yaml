{{- /* A storage class with WaitForFirstConsumer binds a claim only when a pod uses it, and `helm --wait` waits until all
claims are bound. The nightly backup and the restore hook come too late for that, so this job mounts their claims once. */}}
{{- define "synaxis.bindPod" -}}
{{- $claims := list (include "synaxis.sourceClaim" .) }}
{{- if .Values.restore.file }}{{ $claims = append $claims (printf "data-%s-0" (include "synaxis.name" .)) }}{{ end -}}
metadata:
  labels: {{ include "synaxis.podLabels" (list . "synaxis.jobLabels") }}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- include "synaxis.jobPod" . | nindent 2 }}
  containers:
    - name: bind
      {{- include "synaxis.container" . | nindent 6 }}
      command: ["true"]
      {{- /* The first node's volume has to be bound where there is room for a node. */}}
      resources: {{- ternary (toYaml .Values.jobResources) (include "synaxis.resources" .) (empty .Values.restore.file) | nindent 8 }}
      volumeMounts:
        {{- range $number, $_ := $claims }}
        - {name: claim-{{ $number }}, mountPath: /claims/{{ $number }}, readOnly: true}
        {{- end }}
  volumes:
    {{- range $number, $claim := $claims }}
    - name: claim-{{ $number }}
      persistentVolumeClaim: {claimName: {{ $claim }}}
    {{- end }}
{{- end }}
{{- if or .Values.restore.file (and .Values.backup.enabled (not .Values.backup.claim)) }}
{{- $pod := include "synaxis.bindPod" . -}}
apiVersion: batch/v1
kind: Job
metadata:
  # The pod of a job cannot be changed, so another pod gets another name.
  name: {{ include "synaxis.name" . }}-bind-{{ sha256sum $pod | trunc 8 }}
  labels: {{ include "synaxis.jobLabels" . }}
spec:
  template:
    {{- $pod | nindent 4 }}
{{- end }}
