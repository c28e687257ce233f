# Objects for kubernetes_decode_test.py. Together they use every special type and awkward strings.
- apiVersion: v1
  kind: Namespace
  metadata: {name: shop, labels: {enabled: "true", tier10: a, tier9: "010"}}
- apiVersion: v1
  kind: ServiceAccount
  metadata: {name: default, namespace: shop}
  automountServiceAccountToken: false
- apiVersion: v1
  kind: ConfigMap
  metadata: {name: settings, namespace: shop}
  data: {empty: "", file: "a: 1\n\nb: 2\n", indented: " a\nb", "no": "no", time: "12:30", comment: "a # b", color: "\e[31m\r", text: "Grüße"}
  binaryData: {bytes: AP8=}
- apiVersion: v1
  kind: Secret
  metadata: {name: login, namespace: shop}
  stringData: {password: correct-horse, empty: ""}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web, namespace: shop}
  spec:
    replicas: 0
    selector: &selector {matchLabels: {app: web}}
    strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 25%}}
    template: &template
      metadata: {labels: {app: web}}
      spec: &pod
        containers:
        - name: web
          image: nginx:1.27
          args: [--port=80, "-", ""]
          env:
          - {name: PASSWORD, valueFrom: {secretKeyRef: {name: login, key: password, optional: false}}}
          - {name: CPUS, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
          readinessProbe: {httpGet: {port: http}}
          resources: {limits: {cpu: "1", memory: 1Gi}, requests: {cpu: 100m}}
        securityContext: {runAsUser: 0, supplementalGroups: [0, 5]}
        tolerations: [{key: a, effect: NoExecute, tolerationSeconds: -1}]
        volumes: [{name: settings, configMap: {name: settings}}, {name: scratch, emptyDir: {}}]
- apiVersion: v1
  kind: Pod
  metadata: {name: web, namespace: shop}
  spec: *pod
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: db, namespace: shop}
  spec:
    selector: *selector
    template: *template
    volumeClaimTemplates: [{metadata: {name: data}, spec: &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: agent, namespace: shop}
  spec: {selector: *selector, template: *template}
- apiVersion: apps/v1
  kind: ControllerRevision
  metadata: {name: db-1, namespace: shop}
  revision: 0
  data: {spec: {template: {$patch: replace, list: [[1, 2], null]}}}
- apiVersion: batch/v1
  kind: CronJob
  metadata: {name: report, namespace: shop}
  spec:
    schedule: "*/5 * * * *"
    jobTemplate: {spec: &job {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}}
- apiVersion: batch/v1
  kind: Job
  # Without labels, the API server adds those of the template on every read.
  metadata: {name: report, namespace: shop, labels: {app: report}}
  spec: *job
- apiVersion: v1
  kind: Service
  metadata: {name: web, namespace: shop}
  spec: {selector: {app: web}, ports: [{name: a, port: 80, targetPort: http}, {name: b, port: 81}]}
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {name: web, namespace: shop}
  addressType: IPv4
  endpoints: []
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: web, namespace: shop}
  spec: {rules: [{host: "*.example.com", http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: {name: web, namespace: shop}
  spec: {podSelector: {}, ingress: [{}]}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: {name: data, namespace: shop}
  spec: *claim
- apiVersion: v1
  kind: PersistentVolume
  metadata: {name: data}
  spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1.5Gi}, hostPath: {path: /data}}
- apiVersion: storage.k8s.io/v1
  kind: StorageClass
  metadata: {name: fast}
  provisioner: example.com/fast
- apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: web, namespace: shop}
  spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}
- apiVersion: policy/v1
  kind: PodDisruptionBudget
  metadata: {name: web, namespace: shop}
  spec: {maxUnavailable: 0, selector: *selector}
- apiVersion: v1
  kind: ResourceQuota
  metadata: {name: quota, namespace: shop}
  spec: {hard: {pods: "10"}}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: Role
  metadata: {name: nothing, namespace: shop}
- apiVersion: coordination.k8s.io/v1
  kind: Lease
  metadata: {name: leader, namespace: shop}
  spec: {holderIdentity: "", acquireTime: "2999-01-02T03:04:05.000000Z", renewTime: "1969-01-02T03:04:05.120000Z"}
- apiVersion: v1
  kind: Event
  metadata: {name: web.1, namespace: shop}
  involvedObject: {kind: Secret, name: login, namespace: shop}
  firstTimestamp: "2026-01-02T03:04:05Z"
  message: "Failed: it's late"
- apiVersion: v1
  kind: Node
  metadata: {name: node-1}
  spec: {podCIDR: 10.1.0.0/24}
- apiVersion: v1
  kind: PodTemplate
  metadata: {name: encrypted, namespace: shop}
  template: *template
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: widgets.example.com}
  spec:
    group: example.com
    names: {kind: Widget, plural: widgets}
    scope: Namespaced
    versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
