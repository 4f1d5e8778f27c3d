# Generated from deploy/helm/synaxis by tools/codegen/manifests.py. docs/kubernetes.md explains how to use it.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: synaxis
  labels: {app.kubernetes.io/name: synaxis}
spec:
  serviceName: synaxis-nodes
  replicas: 3
  # A new cluster needs all of its nodes before any of them becomes ready.
  podManagementPolicy: Parallel
  # A rolling update would delete a healthy pod while another is down, so the job synaxis-upgrade replaces the pods.
  # The null removes the default that an existing StatefulSet may have.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: synaxis}
  template:
    metadata:
      labels: {app.kubernetes.io/name: synaxis}
      annotations:
        prometheus.io/port: "8000"
        prometheus.io/scrape: "true"
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: "OnRootMismatch"
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile: {"type":"RuntimeDefault"}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: synaxis}
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: synaxis}
      affinity:
        # The scheduler skips all ScheduleAnyway constraints on machines without a zone. This rule also holds there.
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 50
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: synaxis}
      containers:
        - name: synaxis
          image: synaxis:0.11.0
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - name: SYNAXIS_NODE_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # Sentinel drivers are given a name that resolves in every namespace.
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: SYNAXIS_ANNOUNCE_HOST, value: "$(SYNAXIS_NODE_ID).synaxis-nodes.$(POD_NAMESPACE).svc"}
            # Kubernetes 1.35 and later copy this label from the machine to the pod. Without it, the node has no zone.
            - name: SYNAXIS_NODE_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: SYNAXIS_CLUSTER_NODES
              value: synaxis-0.synaxis-nodes:7380,synaxis-1.synaxis-nodes:7380,synaxis-2.synaxis-nodes:7380
            - {name: SYNAXIS_RESP_PORT, value: "7379"}
            - {name: SYNAXIS_SENTINEL_PORT, value: "26379"}
            - {name: SYNAXIS_PROBE_PORT, value: "8001"}
            - {name: SYNAXIS_DATA_DIR, value: /var/lib/synaxis/data}
            - {name: SYNAXIS_REQUIREPASS_FILE, value: /etc/synaxis/secrets/requirepass}
            - {name: SYNAXIS_PEER_SECRET_FILE, value: /etc/synaxis/secrets/peer-secret}
            - name: SYNAXIS_METRICS_PASSWORD
              valueFrom: {secretKeyRef: {name: "synaxis", key: metrics-password, optional: true}}
            - {name: SYNAXIS_CACHE_MEMORY, value: "1gb"}
            # Import and export need temporary files. An emptyDir would make `kubectl drain` refuse to evict the pod.
            - {name: TMPDIR, value: /var/lib/synaxis}
          ports:
            - {name: resp, containerPort: 7379}
            - {name: sentinel, containerPort: 26379}
            - {name: peers, containerPort: 7380}
            - {name: http, containerPort: 8000}
            - {name: probes, containerPort: 8001}
          # Reading the log after a start may take minutes.
          startupProbe:
            httpGet: {path: /livez, port: probes}
            periodSeconds: 2
            failureThreshold: 300
          # Healthy nodes fail /readyz during an election, and restarting them would prolong it.
          livenessProbe:
            httpGet: {path: /livez, port: probes}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Unlike /readyz, this probe lets consumers in when the disks are full. It still fails while a node catches up.
          readinessProbe:
            httpGet: {path: /servez, port: probes}
            periodSeconds: 2
            timeoutSeconds: 2
          # The Service stops sending clients to the pod before SIGTERM makes the node hand over its leaderships.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          resources:
            limits:
              memory: 3Gi
            requests:
              cpu: 500m
              memory: 3Gi
          volumeMounts:
            - {name: data, mountPath: /var/lib/synaxis}
            - {name: secrets, mountPath: /etc/synaxis/secrets, readOnly: true}
      volumes:
        - name: secrets
          secret: {secretName: "synaxis", defaultMode: 288}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
