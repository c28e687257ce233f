{{- if .Values.networkPolicy.enabled }}
{{- $scrapers := .Values.networkPolicy.scrapers }}
{{- if and .Values.monitoring.podMonitor (not $scrapers) }}
{{- $scrapers = list (dict "namespaceSelector" dict) }}
{{- end -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "etcd-c.metadata" (list . "" "member") | nindent 2 }}
spec:
  {{- /* This also selects the backup service, which listens only on the metrics port. */}}
  podSelector: &release
    matchLabels:
      app.kubernetes.io/name: etcd-c
      app.kubernetes.io/instance: {{ quote .Release.Name }}
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: 2380}]
    from:
    - podSelector:
        matchLabels:
          {{- include "etcd-c.selector" (list . "member") | nindent 10 }}
  - ports: [{port: 2379}]
    from:
    - podSelector: *release
    - podSelector:
        matchLabels:
          {{ include "etcd-c.name" . }}-client: "true"
    {{- range .Values.networkPolicy.clients }}
    - {{ toJson . }}
    {{- end }}
  {{- with $scrapers }}
  - ports: [{port: 2381}]
    from: {{ toJson . }}
  {{- end }}
{{- end }}
