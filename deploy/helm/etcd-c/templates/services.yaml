apiVersion: v1
kind: Service
metadata:
  {{- include "etcd-c.metadata" (list . "-client" "member") | nindent 2 }}
spec:
  selector:
    {{- include "etcd-c.selector" (list . "member") | nindent 4 }}
  ports:
  - {name: client, port: 2379}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "etcd-c.metadata" (list . "" "member") | nindent 2 }}
spec:
  clusterIP: None
  {{- /* The members have to find each other before they are ready. */}}
  publishNotReadyAddresses: true
  selector:
    {{- include "etcd-c.selector" (list . "member") | nindent 4 }}
  ports:
  - {name: client, port: 2379}
  - {name: peer, port: 2380}
