{{- $job := include "etcd-c.job" . }}
{{- if .Values.monitoring.podMonitor }}
{{- range $component, $suffix := dict "member" "" "backup" "-backup" }}
{{- if or (eq $component "member") $.Values.backup.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "etcd-c.metadata" (list $ $suffix $component) | nindent 2 }}
    {{- with $.Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "etcd-c.selector" (list $ $component) | nindent 6 }}
  podMetricsEndpoints:
  - port: metrics
    relabelings:
    - {action: replace, targetLabel: job, replacement: {{ print $job $suffix | quote }}}
    {{- /* Alerts compare series across restarts, and the default instance, the pod's address, changes with each. */}}
    - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- end }}
{{- end }}

{{- if .Values.monitoring.alerts }}
{{- /* The file is a symbolic link. Each series gets this release's job, or several releases would raise each other's alerts. */}}
{{- $rules := .Files.Get "files/etcd.rules.yml" | replace `job=~".*etcd.*"` (printf "job=%q" $job) }}
{{- $rules = replace `job="continuous-backup"` (printf `job="%s-backup"` $job) $rules }}
{{- $rules = regexReplaceAll `etcdc_tls_\w+` $rules (printf "${0}{job=%q}" $job) }}
{{- $rules = regexReplaceAll `etcdc_backup_\w+|ALERTS` $rules (printf `${0}{job="%s-backup"}` $job) | replace `"}{` `", ` }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "etcd-c.metadata" (list . "" "member") | nindent 2 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  groups:
  {{- (fromYaml $rules).groups | required "files/etcd.rules.yml is not a rule file; it must link to monitoring/etcd.rules.yml" | toYaml | nindent 2 }}
  {{- /* A pod that cannot be scheduled is no target, so only the chart knows that it is missing. */}}
  - name: etcd-pods
    rules:
    - alert: EtcdQuorumLost
      expr: absent(up{job="{{ $job }}"})
      for: 5m
      labels: {severity: critical}
      annotations: {summary: "{{ $job }}: no member has a running pod"}
    {{- if .Values.backup.enabled }}
    - alert: EtcdBackupOld
      expr: absent(up{job="{{ $job }}-backup"})
      for: 10m
      labels: {severity: critical}
      annotations: {summary: "{{ $job }}: the backup service has no running pod"}
    {{- end }}
{{- end }}
