# One object of every kind that is migrated, for the tests to change. Only one pod stays running.
apiVersion: v1
kind: ConfigMap
metadata: {name: page, namespace: apps}
data: {title: first}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: apps}
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: "swarmpy/hello:1"
          resources: {requests: {cpu: 10m}}
          volumeMounts:
            - {name: page, mountPath: /page}
            - {name: info, mountPath: /info}
            - {name: host, mountPath: /host, readOnly: true}
      volumes:
        - {name: page, configMap: {name: page}}
        - {name: info, downwardAPI: {items: [{path: name, fieldRef: {fieldPath: metadata.name}}]}}
        - {name: host, hostPath: {path: /tmp}}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: apps}
spec:
  selector: {app: web}
  ports: [{port: 80}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web, namespace: apps}
spec:
  rules:
    - host: web.example
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web, namespace: apps}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  minReplicas: 1
  maxReplicas: 1
  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 900}}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: queue, namespace: apps}
spec:
  replicas: 0
  serviceName: queue
  selector: {matchLabels: {app: queue}}
  template:
    metadata: {labels: {app: queue}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: queue
          image: "swarmpy/hello:1"
          resources: {requests: {cpu: 10m}}
          volumeMounts: [{name: log, mountPath: /log}, {name: info, mountPath: /info}]
      volumes:
        - {name: info, downwardAPI: {items: [{path: name, fieldRef: {fieldPath: metadata.name}}]}}
  volumeClaimTemplates:
    - metadata: {name: log, labels: {tier: fast}}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
---
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: set, namespace: apps}
spec:
  replicas: 0
  selector: {matchLabels: {app: set}}
  template:
    metadata: {labels: {app: set}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: "swarmpy/hello:1"
          volumeMounts: [{name: both, mountPath: /both}]
      volumes:
        - name: both
          projected:
            sources:
              - configMap: {name: page}
              - downwardAPI: {items: [{path: name, fieldRef: {fieldPath: metadata.name}}]}
---
apiVersion: v1
kind: ReplicationController
metadata: {name: controller, namespace: apps}
spec:
  replicas: 0
  selector: {app: controller}
  template:
    metadata: {labels: {app: controller}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: main, image: "swarmpy/hello:1"}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: daemon, namespace: apps}
spec:
  selector: {matchLabels: {app: daemon}}
  template:
    metadata: {labels: {app: daemon}}
    spec:
      terminationGracePeriodSeconds: 1
      nodeSelector: {disk: none}
      containers: [{name: main, image: "swarmpy/hello:1"}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: once, namespace: apps}
spec:
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: "swarmpy/hello:1", command: ["true"]}]
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: rare, namespace: apps}
spec:
  schedule: "0 0 29 2 *"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{name: main, image: "swarmpy/hello:1", command: ["true"]}]
---
apiVersion: v1
kind: Pod
metadata: {name: single, namespace: apps, labels: {app: single}}
spec:
  restartPolicy: Never
  containers: [{name: main, image: "swarmpy/hello:1", command: ["true"]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: read-nodes}
rules: [{apiGroups: [""], resources: [nodes], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: read-nodes}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: read-nodes}
subjects: [{kind: ServiceAccount, name: reader, namespace: apps}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: files, namespace: apps}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web, namespace: apps}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: web}}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: closed, namespace: apps}
spec: {podSelector: {matchLabels: {app: one}}, policyTypes: [Ingress]}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: reader, namespace: apps}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: read, namespace: apps}
rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: read, namespace: apps}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: read}
subjects: [{kind: ServiceAccount, name: reader, namespace: apps}]
