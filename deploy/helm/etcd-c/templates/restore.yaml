{{- /* Restores the backup as a single-member cluster before any member starts. checks.yaml has the preconditions. */}}
{{- if and .Values.restore.enabled .Release.IsInstall }}
{{- $name := include "etcd-c.name" . }}
{{- $peerURL := include "etcd-c.url" (list . (printf "%s-0" $name) 2380) -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "etcd-c.selector" (list . "member") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "1"
    {{- /* The default policy would delete an existing claim of this name. */}}
    helm.sh/hook-delete-policy: hook-failed
spec:
  {{- include "etcd-c.claimSpec" .Values.persistence | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* As part of the component "member", the Job is deleted together with the claims, which its pod would keep in use. */}}
  {{- include "etcd-c.metadata" (list . "-restore" "member") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "2"
spec:
  backoffLimit: 0
  template:
    {{- include "etcd-c.pod" (list . "setup") | nindent 4 }}
      restartPolicy: Never
      containers:
      - name: restore
        {{- include "etcd-c.container" . | nindent 8 }}
        command:
        - etcdutl
        - snapshot
        - restore
        - --from=/backup/etcd
        - --data-dir=/var/lib/etcd/data
        - --name={{ $name }}-0
        - --initial-cluster={{ $name }}-0={{ $peerURL }}
        - --initial-advertise-peer-urls={{ $peerURL }}
        - --initial-cluster-token={{ include "etcd-c.domain" . }}
        {{- /* This makes clients that watch or cache notice the restore. */}}
        - --bump-revision=1000000000
        - --mark-compacted
        {{- range .Values.restore.extraArgs }}
        - {{ quote . }}
        {{- end }}
        env:
        - {name: TMPDIR, value: /tmp}
        resources: {{ toJson .Values.resources }}
        volumeMounts:
        - {name: data, mountPath: /var/lib/etcd}
        - {name: backup, mountPath: /backup, readOnly: true}
        - {name: tmp, mountPath: /tmp}
      volumes:
      - {name: data, persistentVolumeClaim: {claimName: data-{{ $name }}-0}}
      - {name: backup, persistentVolumeClaim: {claimName: backup-{{ $name }}-backup-0}}
      - {name: tmp, emptyDir: {}}
{{- end }}
