{{- /* Fails before Helm changes anything, unless the values make every choice for which no default suits all clusters.
`helm upgrade --reuse-values` leaves out the values that the previous chart lacked. */}}
{{- $name := include "synaxis.name" . }}
{{- $open := list }}
{{- if not (or .Values.tls.secret (.Values.unsafe).noTls) }}
{{- $open = append $open "TLS: set tls.secret to a Secret with a certificate, or set unsafe.noTls=true to send passwords and data unencrypted. A cluster that already runs without TLS first needs an upgrade with both tls.secret and tls.allowPlain=true." }}
{{- end }}
{{- if not (or .Values.backup.enabled (.Values.archive).enabled (.Values.unsafe).noBackups) }}
{{- $open = append $open "Backups: set backup.enabled=true or archive.enabled=true, or set unsafe.noBackups=true." }}
{{- end }}
{{- if not (or (kindIs "string" .Values.upgrade.finalize) (eq (toJson .Values.upgrade.finalize) "false")) }}
{{- $open = append $open (printf "The cluster version: set upgrade.finalize=false to keep it, which suits a new cluster too. Or set upgrade.finalize=%s to raise it to that of this release, after which no earlier release can run." (include "synaxis.release" .)) }}
{{- end }}
{{- /* A tool that only renders the chart finds no Secret. Its pods start without the key, and refuse the user metrics. */}}
{{- $secret := .Values.auth.secret | default $name }}
{{- with lookup "v1" "Secret" .Release.Namespace $secret }}
{{- if not (hasKey (.data | default dict) "metrics-password") }}
{{- $open = append $open (printf "Metrics: Prometheus must log in as the user metrics, so add its password to the Secret: kubectl -n %s patch secret %s -p \"stringData: {metrics-password: '$(openssl rand -hex 24)'}\"" $.Release.Namespace $secret) }}
{{- end }}
{{- end }}
{{- with $open }}
{{- fail (printf "nothing was changed, because these choices are open (see docs/kubernetes.md):\n- %s" (join "\n- " .)) }}
{{- end }}
