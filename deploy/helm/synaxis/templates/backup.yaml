{{- $name := include "synaxis.name" . }}
{{- if and .Values.backup.enabled (not .Values.restore.file) }}
{{- if not .Values.backup.claim -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "synaxis.backupClaim" . }}
  labels: {app.kubernetes.io/name: {{ $name }}-backups}
  annotations: {helm.sh/resource-policy: keep}
spec:
  {{- include "synaxis.claim" .Values.backup | nindent 2 }}
---
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: {{ include "synaxis.jobLabels" . }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # Without a deadline, one job that hangs would prevent all later backups.
      activeDeadlineSeconds: {{ int .Values.backup.timeoutSeconds }}
      template:
        metadata:
          labels: {{ include "synaxis.podLabels" (list . "synaxis.jobLabels") }}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          {{- include "synaxis.jobPod" . | nindent 10 }}
          containers:
            - name: backup
              {{- include "synaxis.container" . | nindent 14 }}
              command:
                - sh
                - -c
                - SYNAXIS_PASSWORD=$(head -n 1 "$PASSWORD_FILE") exec synaxis backup --dir /backup --keep {{ int .Values.backup.keep }}
              env:
                - name: SYNAXIS_NODES
                  value: {{ include "synaxis.addresses" . }}
                {{- include "synaxis.clientEnv" . | nindent 16 }}
              resources: {{- toYaml .Values.jobResources | nindent 16 }}
              volumeMounts:
                - {name: backup, mountPath: /backup}
                {{- include "synaxis.secretMounts" . | nindent 16 }}
          volumes:
            - name: backup
              persistentVolumeClaim: {claimName: {{ include "synaxis.backupClaim" . }}}
            {{- include "synaxis.secretVolumes" . | nindent 12 }}
{{- end }}
