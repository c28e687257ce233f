{{- /* Only one node can mount the volume, so the service pauses while a member restores from it. */}}
{{- if and .Values.backup.enabled (ne (include "etcd-c.restoreClaim" .) (include "etcd-c.backupClaim" .)) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "etcd-c.metadata" (list . "-backup" "backup") | nindent 2 }}
spec:
  serviceName: {{ include "etcd-c.name" . }}-backup
  replicas: 1
  {{- /* With OrderedReady, an upgrade would not replace a pod that fails to start. */}}
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "etcd-c.selector" (list . "backup") | nindent 6 }}
  template:
    {{- include "etcd-c.pod" (list . "backup") | nindent 4 }}
      containers:
      - name: backup
        {{- include "etcd-c.container" . | nindent 8 }}
        command:
        - etcdctl
        - backup
        - run
        - --to=/backup/etcd
        - --listen-metrics=0.0.0.0:2381
        {{- if .Values.backup.compress }}
        - --compress
        {{- end }}
        {{- if eq (toString .Values.backup.maxSize) "auto" }}
        - --initial-max-size={{ .Values.backup.persistence.size }}
        {{- else if .Values.backup.maxSize }}
        - --max-size={{ .Values.backup.maxSize }}
        {{- end }}
        {{- range .Values.backup.extraArgs }}
        - {{ quote . }}
        {{- end }}
        env:
        {{- include "etcd-c.etcdctlEnv" (list . (include "etcd-c.endpoints" .)) | nindent 8 }}
        ports:
        - {name: metrics, containerPort: 2381}
        resources: {{ toJson .Values.backup.resources }}
        volumeMounts:
        - {name: backup, mountPath: /backup}
        {{- include "etcd-c.volumeMounts" . | nindent 8 }}
      volumes:
      {{- include "etcd-c.volumes" (list . .Values.tls.clientCertAuth) | nindent 6 }}
  volumeClaimTemplates:
  - metadata:
      name: backup
    spec:
      {{- include "etcd-c.claimSpec" .Values.backup.persistence | nindent 6 }}
{{- end }}
