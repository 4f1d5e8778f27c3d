{{- if not .Values.restore.file -}}
{{ include "synaxis.upgradeJob" (list . "upgrade" "post-install,post-upgrade,post-rollback") }}
{{- end }}
