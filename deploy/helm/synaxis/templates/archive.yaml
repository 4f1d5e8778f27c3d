{{- $name := include "synaxis.name" . }}
{{- if and (.Values.archive).enabled (not .Values.restore.file) }}
{{- if not .Values.archive.claim -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "synaxis.archiveClaim" . }}
  labels: {app.kubernetes.io/name: {{ $name }}-archive}
  annotations: {helm.sh/resource-policy: keep}
spec:
  {{- include "synaxis.claim" .Values.archive | nindent 2 }}
---
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-archive
  labels: {{ include "synaxis.archiveLabels" . }}
spec:
  # Only one archiver can write a directory, so the old pod must end before the new one starts.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{ include "synaxis.archiveLabels" . }}
  template:
    metadata:
      labels: {{ include "synaxis.podLabels" (list . "synaxis.archiveLabels") }}
    spec:
      automountServiceAccountToken: false
      {{- include "synaxis.jobPod" . | nindent 6 }}
      containers:
        - name: archive
          {{- include "synaxis.container" . | nindent 10 }}
          command:
            - sh
            - -c
            - >-
              SYNAXIS_PASSWORD=$(head -n 1 "$PASSWORD_FILE")
              exec synaxis backup --follow /archive/{{ .Values.archive.directory }} --retain {{ .Values.archive.retain }}
              {{- with .Values.archive.maxSize }} --max-size {{ . }}{{ end }}
              {{- with .Values.archive.minFree }} --min-free {{ . }}{{ end }}
          env:
            - name: SYNAXIS_NODES
              value: {{ include "synaxis.addresses" . }}
            {{- include "synaxis.clientEnv" . | nindent 12 }}
          resources: {{- toYaml .Values.archive.resources | nindent 12 }}
          volumeMounts:
            - {name: archive, mountPath: /archive}
            {{- include "synaxis.secretMounts" . | nindent 12 }}
      volumes:
        - name: archive
          persistentVolumeClaim: {claimName: {{ include "synaxis.archiveClaim" . }}}
        {{- include "synaxis.secretVolumes" . | nindent 8 }}
{{- end }}
