# Generated from deploy/helm/synaxis by tools/codegen/manifests.py. docs/kubernetes.md explains how to use it.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: synaxis-backups
  labels: {app.kubernetes.io/name: synaxis-backups}
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 50Gi}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: synaxis-backup
  labels: {app.kubernetes.io/name: synaxis-job}
spec:
  schedule: "30 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # Without a deadline, one job that hangs would prevent all later backups.
      activeDeadlineSeconds: 3600
      template:
        metadata:
          labels: {app.kubernetes.io/name: synaxis-job}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            fsGroup: 10001
            fsGroupChangePolicy: "OnRootMismatch"
            runAsGroup: 10001
            runAsNonRoot: true
            runAsUser: 10001
            seccompProfile: {"type":"RuntimeDefault"}
          containers:
            - name: backup
              image: synaxis:0.11.0
              imagePullPolicy: IfNotPresent
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              command:
                - sh
                - -c
                - SYNAXIS_PASSWORD=$(head -n 1 "$PASSWORD_FILE") exec synaxis backup --dir /backup --keep 7
              env:
                - name: SYNAXIS_NODES
                  value: synaxis-0.synaxis-nodes:7379,synaxis-1.synaxis-nodes:7379,synaxis-2.synaxis-nodes:7379
                - {name: PASSWORD_FILE, value: /etc/synaxis/secrets/requirepass}
                - {name: SYNAXIS_USER, value: "default"}
                - {name: SYNAXIS_TLS_CA, value: /etc/synaxis/tls/ca.crt}
                - {name: SYNAXIS_TLS_CERT, value: /etc/synaxis/tls/tls.crt}
                - {name: SYNAXIS_TLS_KEY, value: /etc/synaxis/tls/tls.key}
              resources:
                limits:
                  memory: 256Mi
                requests:
                  cpu: 50m
                  memory: 64Mi
              volumeMounts:
                - {name: backup, mountPath: /backup}
                - {name: secrets, mountPath: /etc/synaxis/secrets, readOnly: true}
                - {name: tls, mountPath: /etc/synaxis/tls, readOnly: true}
          volumes:
            - name: backup
              persistentVolumeClaim: {claimName: synaxis-backups}
            - name: secrets
              secret: {secretName: "synaxis", defaultMode: 288}
            - name: tls
              secret: {secretName: "synaxis-tls", defaultMode: 288}
