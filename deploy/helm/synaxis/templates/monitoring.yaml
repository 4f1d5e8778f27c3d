{{- $name := include "synaxis.name" . }}
{{- $labels := merge (dict "app.kubernetes.io/name" $name) .Values.monitoring.labels }}
{{- if .Values.monitoring.serviceMonitor }}
---
# A ServiceMonitor can read even the user's name only from a Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-metrics-user
  labels: {app.kubernetes.io/name: {{ $name }}}
stringData: {username: metrics}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  # The headless Service also lists the pods that are not ready.
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}, app.kubernetes.io/component: nodes}
  endpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.monitoring.interval }}
      basicAuth:
        username: {name: {{ $name }}-metrics-user, key: username}
        password: {name: {{ .Values.auth.secret | default $name | quote }}, key: metrics-password}
      relabelings:
        # A pod keeps its name when it is replaced, but not its address.
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        - {action: replace, replacement: {{ .Release.Namespace }}/{{ $name }}, targetLabel: cluster}
      {{- with .Values.tls.secret }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}
        ca: {secret: {name: {{ . | quote }}, key: ca.crt}}
        {{- if $.Values.tls.authClients }}
        cert: {secret: {name: {{ . | quote }}, key: tls.crt}}
        keySecret: {name: {{ . | quote }}, key: tls.key}
        {{- end }}
      {{- end }}
{{- end }}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  {{- .Files.Get "files/rules.yml" | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboards }}
{{- range $path, $_ := .Files.Glob "files/dashboards/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard-{{ base $path | trimSuffix ".json" }}
  labels: {app.kubernetes.io/name: {{ $name }}, grafana_dashboard: "1"}
data:
  synaxis-{{ base $path }}: {{ $.Files.Get $path | toJson }}
{{- end }}
{{- end }}
