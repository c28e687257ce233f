{{- /* Without restore.existingClaim, hooks restore the backup volume before any member starts. checks.yaml has the preconditions. */}}
{{- if include "etcd-c.restoresByHook" . }}
{{- $name := include "etcd-c.name" . }}
{{- $peerURL := include "etcd-c.url" (list . (printf "%s-0" $name) 2380) }}
{{- $claim := printf "%s-%s-0" (include "etcd-c.claimPrefix" .) $name }}
{{- if not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "etcd-c.selector" (list . "member") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "1"
    {{- /* The default policy would delete an existing claim of this name. */}}
    helm.sh/hook-delete-policy: hook-failed
spec:
  {{- include "etcd-c.claimSpec" .Values.persistence | nindent 2 }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* As part of the component "member", the Job is deleted together with the claims, which its pod would keep in use. */}}
  {{- include "etcd-c.metadata" (list . "-restore" "member") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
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
        {{- /* An etcdutl that does not choose a new revision rejects this flag without --bump-revision. */}}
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
      - {name: data, persistentVolumeClaim: {claimName: {{ $claim }}}}
      - {name: backup, persistentVolumeClaim: {claimName: {{ include "etcd-c.backupClaim" . }}}}
      - {name: tmp, emptyDir: {}}
{{- if .Values.auth.enabled }}
{{- /* The backup may have an older password than the Secret, with which the other members join. */}}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "etcd-c.metadata" (list . "-reset-root" "member") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "3"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  template:
    {{- include "etcd-c.pod" (list . "setup") | nindent 4 }}
      restartPolicy: Never
      containers:
      - name: reset-root
        {{- include "etcd-c.container" . | nindent 8 }}
        command: [etcdutl, reset-root-password, --data-dir=/var/lib/etcd/data, --password-file=/etc/etcd/root/password]
        resources: {{ toJson .Values.resources }}
        volumeMounts:
        - {name: data, mountPath: /var/lib/etcd}
        - {name: root, mountPath: /etc/etcd/root, readOnly: true}
      volumes:
      - {name: data, persistentVolumeClaim: {claimName: {{ $claim }}}}
      {{- include "etcd-c.rootVolume" . | nindent 6 }}
{{- end }}
{{- end }}
