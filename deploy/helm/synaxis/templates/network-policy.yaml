{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "synaxis.name" . }}
  labels: {{ include "synaxis.labels" . }}
spec:
  podSelector:
    matchLabels: {{ include "synaxis.labels" . }}
  policyTypes: [Ingress]
  ingress:
    # Nodes reach the peer port. `synaxis status` in a node's pod also connects to the other nodes' RESP ports.
    - ports: [{port: 7380}, {port: 7379}]
      from:
        - podSelector:
            matchLabels: {{ include "synaxis.labels" . }}
    # Gateways reach it too, but the nodes admit only those that have GATEWAY_SECRET.
    - ports: [{port: 7380}]
      from:
        - podSelector:
            matchLabels: { {{- include "synaxis.name" . }}-gateway: "true"}
        {{- range .Values.networkPolicy.gateways }}
        - {{ toJson . }}
        {{- end }}
    - ports: [{port: 7379}]
      from:
        - podSelector:
            matchLabels: {{ include "synaxis.jobLabels" . }}
    # This rule is for clients. Without a `from` list, it admits everybody.
    - ports: [{port: 7379}, {port: 26379}, {port: 8000}]
      {{- with .Values.networkPolicy.clients }}
      from: {{ toJson . }}
      {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - ports: [{port: 8000}]
      from: {{ toJson . }}
    {{- end }}
    - ports: [{port: 8001}]
{{- end }}
