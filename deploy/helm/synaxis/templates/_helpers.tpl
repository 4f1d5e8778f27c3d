{{- define "synaxis.name" -}}
{{- $name := .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-synaxis" .Release.Name) (contains "synaxis" .Release.Name)) -}}
{{- if gt (len $name) 45 -}}
{{- fail (printf "the name %s is longer than 45 characters, which leaves no room for the names of jobs: set fullnameOverride" $name) -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{/* The selector of a StatefulSet is immutable, and this label is the whole selector of installed clusters. Services and
the disruption budget select by it too, so the pods of jobs and the backups' claim must not have it. */}}
{{- define "synaxis.labels" -}}
{app.kubernetes.io/name: {{ include "synaxis.name" . }}}
{{- end }}

{{- define "synaxis.jobLabels" -}}
{app.kubernetes.io/name: {{ include "synaxis.name" . }}-job}
{{- end }}

{{/* The network policy admits the archiver by the label of jobs. */}}
{{- define "synaxis.archiveLabels" -}}
{app.kubernetes.io/name: {{ include "synaxis.name" . }}-job, synaxis-archiver: "true"}
{{- end }}

{{/* The labels of a pod. The argument is a list of the chart's context and the template of the chart's own labels. */}}
{{- define "synaxis.podLabels" -}}
{{- $context := index . 0 -}}
{{- $own := include (index . 1) $context -}}
{{- with $context.Values.podLabels -}}
{{- if hasKey . "app.kubernetes.io/name" }}{{ fail "podLabels must not set app.kubernetes.io/name, by which the chart selects its pods" }}{{ end -}}
{{- $labels := fromYaml $own -}}
{{- range $key, $value := . }}{{ $_ := set $labels $key (toString $value) }}{{ end -}}
{{- toJson $labels -}}
{{- else -}}
{{- $own -}}
{{- end -}}
{{- end }}

{{- define "synaxis.backupClaim" -}}
{{ .Values.backup.claim | default (printf "%s-backups" (include "synaxis.name" .)) }}
{{- end }}

{{- define "synaxis.archiveClaim" -}}
{{ (.Values.archive).claim | default (printf "%s-archive" (include "synaxis.name" .)) }}
{{- end }}

{{/* The claim that a restore reads. Without a restore, it is that of the backups. */}}
{{- define "synaxis.sourceClaim" -}}
{{ include (ternary "synaxis.archiveClaim" "synaxis.backupClaim" (all .Values.restore.file .Values.restore.until)) . }}
{{- end }}

{{/* The release that the pods run. */}}
{{- define "synaxis.release" -}}
{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* Is "true" if the operator has asked to raise the cluster version to that of this release, and otherwise "false". */}}
{{- define "synaxis.finalize" -}}
{{ eq (toString .Values.upgrade.finalize) (include "synaxis.release" .) }}
{{- end }}

{{/* The RESP addresses of all nodes. */}}
{{- define "synaxis.addresses" -}}
{{- $name := include "synaxis.name" . -}}
{{- range until (int .Values.replicas) }}{{ if . }},{{ end }}{{ $name }}-{{ . }}.{{ $name }}-nodes:7379{{ end -}}
{{- end }}

{{/* The fields that every pod of the chart has. */}}
{{- define "synaxis.pod" -}}
enableServiceLinks: false
{{- /* `helm upgrade --reuse-values` from a release without this value leaves it out. */}}
{{- $security := .Values.podSecurityContext | default (dict "runAsNonRoot" true "runAsUser" 10001 "runAsGroup" 10001 "fsGroup" 10001
  "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault")) }}
securityContext:
  {{- range $key, $value := $security }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* The fields of a job's pod. A rule that keeps the nodes' pods apart would leave no machine for it, so it gets only the
node affinity. */}}
{{- define "synaxis.jobPod" -}}
{{ include "synaxis.pod" . }}
{{- with (.Values.affinity).nodeAffinity }}
affinity: {{ toJson (dict "nodeAffinity" .) }}
{{- end }}
{{- end }}

{{- define "synaxis.image" -}}
{{- with .Values.image -}}
{{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
{{- end }}
{{- end }}

{{/* The fields that every container of the chart has. */}}
{{- define "synaxis.container" -}}
image: {{ include "synaxis.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The environment of a node, except for its NODE_ID. */}}
{{- define "synaxis.nodeEnv" -}}
{{- $name := include "synaxis.name" . -}}
{{- $members := list -}}
{{- range until (int .Values.replicas) -}}
{{- $members = append $members (printf "%s-%d.%s-nodes:7380" $name . $name) -}}
{{- end -}}
- name: SYNAXIS_CLUSTER_NODES
  value: {{ join "," $members }}
- {name: SYNAXIS_RESP_PORT, value: "7379"}
- {name: SYNAXIS_SENTINEL_PORT, value: "26379"}
- {name: SYNAXIS_PROBE_PORT, value: "8001"}
- {name: SYNAXIS_DATA_DIR, value: /var/lib/synaxis/data}
- {name: SYNAXIS_REQUIREPASS_FILE, value: /etc/synaxis/secrets/requirepass}
- {name: SYNAXIS_PEER_SECRET_FILE, value: /etc/synaxis/secrets/peer-secret}
- name: SYNAXIS_METRICS_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ .Values.auth.secret | default $name | quote }}, key: metrics-password, optional: true}}
{{- if .Values.auth.acceptOld }}
- {name: SYNAXIS_REQUIREPASS_OLD_FILE, value: /etc/synaxis/secrets/requirepass-old}
- {name: SYNAXIS_PEER_SECRET_OLD_FILE, value: /etc/synaxis/secrets/peer-secret-old}
{{- end }}
{{- if (.Values.gateways).enabled }}
- {name: SYNAXIS_GATEWAY_SECRET_FILE, value: /etc/synaxis/secrets/gateway-secret}
{{- if .Values.gateways.acceptOld }}
- {name: SYNAXIS_GATEWAY_SECRET_OLD_FILE, value: /etc/synaxis/secrets/gateway-secret-old}
{{- end }}
{{- end }}
{{- if .Values.tls.secret }}
- {name: SYNAXIS_TLS_CERT, value: /etc/synaxis/tls/tls.crt}
- {name: SYNAXIS_TLS_KEY, value: /etc/synaxis/tls/tls.key}
- {name: SYNAXIS_TLS_CA, value: /etc/synaxis/tls/ca.crt}
- {name: SYNAXIS_TLS_AUTH_CLIENTS, value: {{ ternary "yes" "no" .Values.tls.authClients | quote }}}
- {name: SYNAXIS_TLS_PLAIN, value: {{ ternary "all" "none" .Values.tls.allowPlain }}}
{{- else if .Values.tls.authClients }}
{{- fail "tls.authClients needs TLS: set tls.secret" }}
{{- end }}
{{- range $key, $value := .Values.settings }}
{{- if regexMatch "^(SYNAXIS_.*|NODE_ID|NODE_ZONE|CLUSTER_NODES|DATA_DIR|CONSENSUS_TYPE|(NODE|RESP|PEER|PROBE|SENTINEL)_PORT|TLS_.*|(REQUIREPASS|PEER_SECRET|GATEWAY_SECRET|METRICS_PASSWORD).*)$" $key }}
{{- fail (printf "settings.%s is not allowed: names have no prefix, and the chart itself sets members, zones, ports, paths, secrets, TLS and Raft (see values.yaml)" $key) }}
{{- end }}
{{- /* YAML reads on and off as booleans, and toJson keeps a large number from being printed with an exponent. */}}
{{- if kindIs "bool" $value }}{{ $value = ternary "on" "off" $value }}{{ else if not (kindIs "string" $value) }}{{ $value = toJson $value }}{{ end }}
- {name: SYNAXIS_{{ $key }}, value: {{ $value | quote }}}
{{- end }}
{{- end }}

{{/* The environment of a job that connects to the nodes. */}}
{{- define "synaxis.clientEnv" -}}
- {name: PASSWORD_FILE, value: /etc/synaxis/secrets/{{ .Values.auth.jobPasswordKey }}}
- {name: SYNAXIS_USER, value: {{ .Values.auth.jobUser | quote }}}
{{- if .Values.tls.secret }}
- {name: SYNAXIS_TLS_CA, value: /etc/synaxis/tls/ca.crt}
- {name: SYNAXIS_TLS_CERT, value: /etc/synaxis/tls/tls.crt}
- {name: SYNAXIS_TLS_KEY, value: /etc/synaxis/tls/tls.key}
{{- end }}
{{- end }}

{{- define "synaxis.secretMounts" -}}
- {name: secrets, mountPath: /etc/synaxis/secrets, readOnly: true}
{{- if .Values.tls.secret }}
- {name: tls, mountPath: /etc/synaxis/tls, readOnly: true}
{{- end }}
{{- end }}

{{/* Mode 288 is 0440: the pod's group may read the files. */}}
{{- define "synaxis.secretVolumes" -}}
- name: secrets
  secret: {secretName: {{ .Values.auth.secret | default (include "synaxis.name" .) | quote }}, defaultMode: 288}
{{- with .Values.tls.secret }}
- name: tls
  secret: {secretName: {{ . | quote }}, defaultMode: 288}
{{- end }}
{{- end }}

{{/* The resources of a node. The memory request follows the limit, so that lowering only the limit gives a valid pod. */}}
{{- define "synaxis.resources" -}}
{{- $resources := deepCopy (.Values.resources | default dict) -}}
{{- with (get $resources "limits" | default dict).memory -}}
{{- $_ := set $resources "requests" (merge (get $resources "requests" | default dict) (dict "memory" .)) -}}
{{- end -}}
{{- toYaml $resources -}}
{{- end }}

{{/* The spec of a claim. The argument has a size and a className. */}}
{{- define "synaxis.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ . | quote }}
{{- end }}
resources:
  requests: {storage: {{ .size }}}
{{- end }}

{{/* A Job that runs files/upgrade.sh. The argument is a list of the chart's context, the script's step and the Helm hooks.
Both steps use one name, so that Helm deletes a job that is still running before it changes the StatefulSet. */}}
{{- define "synaxis.upgradeJob" -}}
{{- $step := index . 1 -}}
{{- $hooks := index . 2 -}}
{{- with index . 0 -}}
{{- $name := include "synaxis.name" . -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-upgrade
  labels: {{ include "synaxis.jobLabels" . }}
  annotations:
    helm.sh/hook: {{ $hooks }}
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  # The script has its own time limit, which keeps the pod and its log. This one ends a pod that never starts.
  activeDeadlineSeconds: {{ add .Values.upgrade.timeoutSeconds 300 }}
  # Exit code 1 means that the script gave up. After any other failure, a new pod resumes the upgrade.
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes: {operator: In, values: [1]}
  template:
    metadata:
      labels: {{ include "synaxis.podLabels" (list . "synaxis.jobLabels") }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $name }}-upgrade
      {{- include "synaxis.jobPod" . | nindent 6 }}
      containers:
        - name: {{ $step }}
          {{- include "synaxis.container" . | nindent 10 }}
          env:
            - {name: STEP, value: {{ $step }}}
            - {name: STATEFULSET, value: {{ $name }}}
            - {name: TIMEOUT_SECONDS, value: "{{ int .Values.upgrade.timeoutSeconds }}"}
            {{- if eq $step "shrink" }}
            - {name: WANTED_IMAGE, value: {{ include "synaxis.image" . | quote }}}
            - {name: WANTED_REPLICAS, value: "{{ int .Values.replicas }}"}
            {{- else }}
            - {name: FINALIZE, value: "{{ include "synaxis.finalize" . }}"}
            {{- end }}
            - {name: SCHEMES, value: {{ if not .Values.tls.secret }}redis{{ else if .Values.tls.allowPlain }}rediss redis{{ else }}rediss{{ end }}}
            {{- include "synaxis.clientEnv" . | nindent 12 }}
          resources: {{- toYaml .Values.jobResources | nindent 12 }}
          volumeMounts:
            {{- include "synaxis.secretMounts" . | nindent 12 }}
          command:
            - sh
            - -c
            - |
              {{- regexReplaceAll "(?m) +$" (.Files.Get "files/upgrade.sh" | trim | nindent 14) "" }}
      volumes:
        {{- include "synaxis.secretVolumes" . | nindent 8 }}
{{- end }}
{{- end }}
