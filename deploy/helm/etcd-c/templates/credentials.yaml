{{- /* A generated Secret keeps the data that it has, and outlives the release, as the volumes do. */}}
{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "etcd-c.metadata" (list . "-root" "credentials") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
{{- with lookup "v1" "Secret" .Release.Namespace (include "etcd-c.rootSecret" .) }}
data: {{ toJson .data }}
{{- else }}
data:
  password: {{ randAlphaNum 32 | b64enc }}
{{- end }}
{{- end }}

{{- if and .Values.tls.enabled .Values.tls.certManager.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "etcd-c.metadata" (list . "" "credentials") | nindent 2 }}
spec:
  secretName: {{ include "etcd-c.tlsSecret" . }}
  issuerRef: {{ toJson .Values.tls.certManager.issuerRef }}
  {{- /* No common name: with clientCertAuth, it would denote a user. */}}
  subject:
    organizations: [{{ include "etcd-c.name" . | quote }}]
  dnsNames: {{ include "etcd-c.dnsNames" . }}
  usages: [digital signature, key encipherment, server auth, client auth]
{{- else if and .Values.tls.enabled (not .Values.tls.existingSecret) }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  {{- include "etcd-c.metadata" (list . "-tls" "credentials") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
{{- with lookup "v1" "Secret" .Release.Namespace (include "etcd-c.tlsSecret" .) }}
data: {{ toJson .data }}
{{- else }}
{{- $ca := genCA (printf "%s-ca" (include "etcd-c.name" .)) 3650 }}
{{- $member := genSignedCert (include "etcd-c.name" .) nil (include "etcd-c.dnsNames" . | fromJsonArray) 3650 $ca }}
data:
  ca.crt: {{ b64enc $ca.Cert }}
  tls.crt: {{ b64enc $member.Cert }}
  tls.key: {{ b64enc $member.Key }}
{{- end }}
{{- end }}
