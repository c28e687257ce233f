{{- /* Rejects values that contradict each other, or that would harm the existing cluster. It renders nothing. */}}
{{- $name := include "etcd-c.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $tls := .Values.tls }}

{{- if gt (len $name) 45 }}
  {{- fail (printf "the name %s is longer than 45 characters, so Kubernetes could not create all pods; choose a shorter release name" $name) }}
{{- end }}
{{- if and $tls.existingSecret $tls.certManager.issuerRef }}
  {{- fail "set either tls.existingSecret or tls.certManager.issuerRef, not both" }}
{{- end }}
{{- if and (not $tls.enabled) (or $tls.existingSecret $tls.certManager.issuerRef $tls.clientCertAuth) }}
  {{- fail "tls.existingSecret, tls.certManager and tls.clientCertAuth need tls.enabled" }}
{{- end }}
{{- if and $tls.clientCertAuth (not (or $tls.existingSecret $tls.certManager.issuerRef)) }}
  {{- fail "tls.clientCertAuth needs tls.existingSecret or tls.certManager, because the generated CA cannot sign client certificates" }}
{{- end }}
{{- if and .Values.monitoring.alerts (not .Values.monitoring.podMonitor) }}
  {{- fail "monitoring.alerts needs monitoring.podMonitor, which sets the job label that the alerts select" }}
{{- end }}
{{- range .Values.extraArgs }}
  {{- if regexMatch "^--(name|data-dir|wal-dir|config-file|join|cluster-size|force-new-cluster|initial-[a-z-]+)(=|$)" . }}
    {{- fail (printf "extraArgs must not contain %s: the chart manages the members' identity and data" .) }}
  {{- end }}
{{- end }}

{{- /* The rest depends on the state of the namespace, which `helm template` does not see. */}}
{{- $marker := lookup "v1" "ConfigMap" $namespace (printf "%s-bootstrapped" $name) }}
{{- $volumes := list }}
{{- range $ordinal := until 7 }}
  {{- if lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-%d" $name $ordinal) }}
    {{- $volumes = append $volumes $ordinal }}
  {{- end }}
  {{- $pod := lookup "v1" "Pod" $namespace (printf "%s-%d" $name $ordinal) }}
  {{- range dig "status" "conditions" list $pod }}
    {{- if and (eq .type "Ready") (eq .status "True") (ge $ordinal (int $.Values.replicaCount)) }}
      {{- fail (printf "replicaCount=%d would stop %s-%d, which still votes; first remove it with `etcdctl member remove`" (int $.Values.replicaCount) $name $ordinal) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if $marker }}
  {{- range $key, $value := dict "tls.enabled" $tls.enabled "auth.enabled" .Values.auth.enabled "clusterDomain" .Values.clusterDomain }}
    {{- if ne (toString $value) (get $marker.data $key) }}
      {{- fail (printf "the cluster was created with %s=%s, which cannot change" $key (get $marker.data $key)) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if and (or $marker $volumes .Values.restore.enabled) .Values.auth.enabled (not .Values.auth.existingSecret) }}
  {{- if not (lookup "v1" "Secret" $namespace (include "etcd-c.rootSecret" .)) }}
    {{- fail (printf "a new password would not match the existing data; set auth.existingSecret, or recreate the Secret %s" (include "etcd-c.rootSecret" .)) }}
  {{- end }}
{{- end }}

{{- if .Release.IsUpgrade }}
  {{- /* While a pod has --force-new-cluster, its restart would split it from any member that has joined. */}}
  {{- $containers := dig "spec" "template" "spec" "containers" list (lookup "apps/v1" "StatefulSet" $namespace $name) }}
  {{- if or (include "etcd-c.isForced" .) (and $containers (has "--force-new-cluster" (first $containers).command)) }}
    {{- fail "an upgrade cannot set or clear forceNewCluster; use `helm uninstall`, which keeps the volumes, and `helm install`" }}
  {{- end }}
{{- else if .Values.restore.enabled }}
  {{- if or $volumes (include "etcd-c.isForced" .) }}
    {{- fail "a restore needs empty members; delete the members' claims, and do not set forceNewCluster" }}
  {{- end }}
  {{- if not (lookup "v1" "PersistentVolumeClaim" $namespace (printf "backup-%s-backup-0" $name)) }}
    {{- fail (printf "there is nothing to restore: the claim backup-%s-backup-0 does not exist" $name) }}
  {{- end }}
{{- else if include "etcd-c.isForced" . }}
  {{- if ne (toJson $volumes) (toJson (list (int .Values.forceNewCluster))) }}
    {{- fail (printf "forceNewCluster needs data-%s-%d to be the only claim of a member, but these ordinals have one: %v" $name (int .Values.forceNewCluster) $volumes) }}
  {{- end }}
{{- else if and $marker (not $volumes) }}
  {{- fail (printf "the volumes of an earlier cluster are gone; set restore.enabled, or delete the ConfigMap %s-bootstrapped to start an empty cluster" $name) }}
{{- else if and $volumes (ge (last $volumes) (int .Values.replicaCount)) }}
  {{- fail (printf "the claim data-%s-%d may belong to a voter; raise replicaCount, or delete the claim if its member was removed" $name (last $volumes)) }}
{{- end }}
