{{- if and .Values.restore.until .Release.IsInstall (has .Values.restore.file (list "" "latest")) }}
{{- fail "restore.until needs the archive's directory: set restore.file to the old cluster's archive.directory" }}
{{- end }}
{{- if .Values.restore.file }}
{{- if and .Values.restore.until .Values.archive.enabled (eq .Values.restore.file .Values.archive.directory) }}
{{- fail "the restored cluster cannot continue the old archive: give archive.directory a new name in your values" }}
{{- end }}
{{- $name := include "synaxis.name" . }}
{{- if .Release.IsUpgrade }}
{{- fail "restore.file works only with `helm install`. To start the nodes after a restore, add --set restore.file=" }}
{{- end }}
{{- /* Nodes that still had their old data would continue the old cluster instead of joining the restored one. */}}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- if regexMatch (printf "^data-%s-[0-9]+$" $name) .metadata.name }}
{{- fail (printf "a restore needs empty volumes, but the claim %s exists: delete the old cluster's claims, or restore under another release name" .metadata.name) }}
{{- end }}
{{- end }}
{{- $check := .Values.restore.check }}
{{- if not $check -}}
# The StatefulSet adopts this claim for its first pod.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  labels: {{ include "synaxis.labels" . }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  {{- include "synaxis.claim" .Values.storage | nindent 2 }}
---
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ if $check }}check{{ else }}restore{{ end }}
  labels: {{ include "synaxis.jobLabels" . }}
  annotations:
    helm.sh/hook: post-install
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{ include "synaxis.podLabels" (list . "synaxis.jobLabels") }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- if and $check .Values.restore.until }}
      {{- include "synaxis.pod" . | nindent 6 }}
      affinity:
        nodeAffinity: {{ toJson ((.Values.affinity).nodeAffinity | default dict) }}
        # While the archiver runs, only its machine can mount the archive's volume.
        podAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{ include "synaxis.archiveLabels" . }}
      {{- else }}
      {{- include "synaxis.jobPod" . | nindent 6 }}
      {{- end }}
      containers:
        - name: restore
          {{- include "synaxis.container" . | nindent 10 }}
          command:
            - sh
            - -ec
            - |
              cd /backup
              ls -l
              [ "$FILE" != latest ] || FILE=$(printf '%s\n' synaxis-*.backup | tail -n 1)
              [ "$UNTIL" != latest ] || UNTIL=
              exec synaxis restore "$FILE" ${UNTIL:+--until "$UNTIL"} ${PAUSE:+--lock-pause "$PAUSE"}{{ if $check }} --check{{ end }}
          env:
            - {name: TMPDIR, value: /var/lib/synaxis}
            - {name: PAUSE, value: {{ .Values.restore.lockPause | default "" | quote }}}
            - {name: FILE, value: {{ .Values.restore.file | quote }}}
            - {name: UNTIL, value: {{ .Values.restore.until | default "" | quote }}}
            - {name: SYNAXIS_NODE_ID, value: {{ $name }}-0}
            {{- include "synaxis.nodeEnv" . | nindent 12 }}
          resources: {{- include "synaxis.resources" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/synaxis}
            - {name: backup, mountPath: /backup, readOnly: true}
            {{- include "synaxis.secretMounts" . | nindent 12 }}
      volumes:
        - name: data
          {{- if $check }}
          emptyDir: {}
          {{- else }}
          persistentVolumeClaim: {claimName: data-{{ $name }}-0}
          {{- end }}
        - name: backup
          persistentVolumeClaim: {claimName: {{ include "synaxis.sourceClaim" . }}}
        {{- include "synaxis.secretVolumes" . | nindent 8 }}
{{- end }}
