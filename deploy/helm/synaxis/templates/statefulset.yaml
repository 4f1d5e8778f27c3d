{{- if not .Values.restore.file }}
{{- $name := include "synaxis.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ include "synaxis.labels" . }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ int .Values.replicas }}
  # A new cluster needs all of its nodes before any of them becomes ready.
  podManagementPolicy: Parallel
  # A rolling update would delete a healthy pod while another is down, so the job {{ $name }}-upgrade replaces the pods.
  # The null removes the default that an existing StatefulSet may have.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  minReadySeconds: {{ int .Values.upgrade.minReadySeconds }}
  selector:
    matchLabels: {{ include "synaxis.labels" . }}
  template:
    metadata:
      labels: {{ include "synaxis.labels" . }}
      {{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "8000" }}
      {{- if .Values.tls.secret }}{{ $_ := set $scrape "prometheus.io/scheme" "https" }}{{ end }}
      annotations:
        {{- range $key, $value := merge (deepCopy .Values.podAnnotations) $scrape }}
        {{ $key }}: {{ $value | quote }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      {{- include "synaxis.pod" . | nindent 6 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ .Values.spread.topologyKey }}
          whenUnsatisfiable: {{ .Values.spread.whenUnsatisfiable }}
          labelSelector:
            matchLabels: {{ include "synaxis.labels" . }}
      containers:
        - name: synaxis
          {{- include "synaxis.container" . | nindent 10 }}
          env:
            - name: SYNAXIS_NODE_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- include "synaxis.nodeEnv" . | nindent 12 }}
          ports:
            - {name: resp, containerPort: 7379}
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
          readinessProbe:
            httpGet: {path: /readyz, port: probes}
            periodSeconds: 2
            timeoutSeconds: 2
          # The Service stops sending clients to the pod before SIGTERM makes the node hand over its leaderships.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/synaxis}
            {{- include "synaxis.secretMounts" . | nindent 12 }}
      volumes:
        {{- include "synaxis.secretVolumes" . | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "synaxis.claim" .Values.storage | nindent 8 }}
{{- end }}
