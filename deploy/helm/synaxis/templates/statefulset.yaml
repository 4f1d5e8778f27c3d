{{- if not .Values.restore.file }}
{{- $zones := merge (deepCopy (.Values.zones | default dict)) (dict "topologyKey" "topology.kubernetes.io/zone" "whenUnsatisfiable" "ScheduleAnyway") }}
{{- if not (or $zones.lookup (has $zones.topologyKey (list "topology.kubernetes.io/zone" "topology.kubernetes.io/region"))) }}
{{- fail (printf "Kubernetes does not copy the label %s to pods: set zones.lookup=true" $zones.topologyKey) }}
{{- end }}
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
      labels: {{ include "synaxis.podLabels" (list . "synaxis.labels") }}
      {{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "8000" }}
      {{- if .Values.tls.secret }}{{ $_ := set $scrape "prometheus.io/scheme" "https" }}{{ end }}
      annotations:
        {{- range $key, $value := merge (deepCopy .Values.podAnnotations) $scrape }}
        {{ $key }}: {{ $value | quote }}
        {{- end }}
    spec:
      {{- if $zones.lookup }}
      serviceAccountName: {{ $name }}
      {{- else }}
      automountServiceAccountToken: false
      {{- end }}
      terminationGracePeriodSeconds: 60
      {{- include "synaxis.pod" . | nindent 6 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ .Values.spread.topologyKey }}
          whenUnsatisfiable: {{ .Values.spread.whenUnsatisfiable }}
          labelSelector:
            matchLabels: {{ include "synaxis.labels" . }}
        {{- if ne $zones.topologyKey .Values.spread.topologyKey }}
        - maxSkew: 1
          topologyKey: {{ $zones.topologyKey }}
          whenUnsatisfiable: {{ $zones.whenUnsatisfiable }}
          labelSelector:
            matchLabels: {{ include "synaxis.labels" . }}
        {{- end }}
      affinity:
        {{- range $key, $value := .Values.affinity }}
        {{ $key }}: {{ toJson $value }}
        {{- end }}
        {{- if not (hasKey (.Values.affinity | default dict) "podAntiAffinity") }}
        # The scheduler skips all ScheduleAnyway constraints on machines without a zone. This rule also holds there.
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 50
              podAffinityTerm:
                topologyKey: {{ .Values.spread.topologyKey }}
                labelSelector:
                  matchLabels: {{ include "synaxis.labels" . }}
        {{- end }}
      containers:
        - name: synaxis
          {{- include "synaxis.container" . | nindent 10 }}
          {{- if $zones.lookup }}
          command:
            - sh
            - -c
            - |
              {{- regexReplaceAll "(?m) +$" (.Files.Get "files/zone.sh" | trim | nindent 14) "" }}
          {{- end }}
          env:
            - name: SYNAXIS_NODE_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if and (or (not .Values.tls.secret) .Values.tls.namespacedNames) (not (.Values.settings).ANNOUNCE_HOST) }}
            # Sentinel drivers are given a name that resolves in every namespace.
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: SYNAXIS_ANNOUNCE_HOST, value: "$(SYNAXIS_NODE_ID).{{ $name }}-nodes.$(POD_NAMESPACE).svc"}
            {{- end }}
            {{- if $zones.lookup }}
            - {name: ZONE_LABEL, value: {{ $zones.topologyKey | quote }}}
            - name: MACHINE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- else }}
            # Kubernetes 1.35 and later copy this label from the machine to the pod. Without it, the node has no zone.
            - name: SYNAXIS_NODE_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ $zones.topologyKey }}']"}}
            {{- end }}
            {{- include "synaxis.nodeEnv" . | nindent 12 }}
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
          resources: {{- include "synaxis.resources" . | nindent 12 }}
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
