# An application with a gateway in each pod, for the cluster `synaxis` of docs/kubernetes.md. Put your registry before
# the images' names. It needs Kubernetes 1.29 or later.
#
# If the cluster uses TLS, mount a certificate from its authority, such as that of `synaxis keygen --tls gateway`, and set
# SYNAXIS_TLS_CERT, SYNAXIS_TLS_KEY, SYNAXIS_TLS_CA and SYNAXIS_TLS_PLAIN=clients.
#
# In another namespace, copy the Secret's two keys there, and list the pods in the chart's networkPolicy.gateways. The
# members' names lack their namespace, so also give the pod `dnsConfig: {searches: [NAMESPACE.svc.cluster.local]}`.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: mailer
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: mailer}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: mailer
        # The cluster's NetworkPolicy opens the peer port to pods with this label.
        synaxis-gateway: "true"
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: gateway
          # This policy makes the container a sidecar, which starts before the application and stops after it.
          restartPolicy: Always
          image: synaxis:0.11.0
          args: [gateway]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - name: SYNAXIS_CLUSTER_NODES
              value: synaxis-0.synaxis-nodes:7380,synaxis-1.synaxis-nodes:7380,synaxis-2.synaxis-nodes:7380
            - {name: SYNAXIS_GATEWAY_SECRET_FILE, value: /etc/synaxis/secrets/gateway-secret}
            # The image would otherwise listen on the pod's address, and take port 8000 from the application.
            - {name: SYNAXIS_NODE_HOST, value: 127.0.0.1}
            - {name: SYNAXIS_NODE_PORT, value: "7381"}
            - {name: SYNAXIS_PROBE_PORT, value: "7382"}
          # The kubelet cannot reach the pod's loopback address, so the probes run in the container. There is no
          # readiness probe, because an election would take all of the application's pods out of their Service.
          startupProbe:
            exec: {command: [synaxis, healthcheck]}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          # This probe succeeds while the cluster is down, because a restart would close the application's connections.
          livenessProbe:
            exec: {command: [curl, -fsS, --noproxy, "*", "http://127.0.0.1:7382/livez"]}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 50m, memory: 64Mi}
          volumeMounts:
            - {name: gateway-secret, mountPath: /etc/synaxis/secrets, readOnly: true}
      containers:
        # Replace this worker with your application, and give it redis://:PASSWORD@127.0.0.1:7379.
        - name: application
          image: synaxis:0.11.0
          args: [queue, work, mail, "--", sh, -c, "cat && echo"]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - {name: SYNAXIS_NODES, value: "127.0.0.1:7379"}
            - name: SYNAXIS_PASSWORD
              valueFrom: {secretKeyRef: {name: synaxis, key: requirepass}}
      volumes:
        # Only this key is mounted, because the Secret also holds that of the members. Mode 288 is 0440.
        - name: gateway-secret
          secret:
            secretName: synaxis
            defaultMode: 288
            items: [{key: gateway-secret, path: gateway-secret}]
