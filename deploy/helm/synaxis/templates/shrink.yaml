{{- /* Tools that only render the chart run pre-upgrade hooks at the first installation too, before the job's account exists. */}}
{{- if not .Values.restore.file -}}
{{ include "synaxis.upgradeJob" (list . "shrink" (ternary "pre-upgrade,pre-rollback" "pre-rollback" .Release.IsUpgrade)) }}
{{- end }}
