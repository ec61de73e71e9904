# name: [apiVersion, kind, "VERB MANAGER [force]": body, ...]. Run record.py after a change.
ownership:
- apps/v1
- Deployment
- apply a: &first
    spec:
      replicas: 2
      selector: &selector {matchLabels: {app: x}}
      template: &template
        metadata: {labels: {app: x}}
        spec:
          volumes: [{name: v}, {name: s, secret: {secretName: s}}]
          containers:
          - {name: web, image: nginx, ports: [{containerPort: 80}], env: [{name: A, value: ""}],
             resources: {limits: {cpu: 0.5, memory: 1.5Gi}}, readinessProbe: {httpGet: {port: 80}}}
- apply b: {spec: {replicas: 2}}
- apply b: {spec: {replicas: 3}}
- patch c: {spec: {replicas: 4, template: {spec: {containers: [{name: side, image: "s:1"}, {name: web, image: "n:2"}]}}}}
- apply a: *first
- apply a force: *first
- apply a: {spec: {selector: *selector, template: {metadata: {labels: {app: x}}, spec: {containers: [{name: web, image: nginx}]}}}}
- patch c: {spec: {selector: {matchLabels: {b: c}}, template: {metadata: {labels: {b: c}}}}}
- patch c: {spec: {strategy: {$retainKeys: [type], type: Recreate}, template: {spec: {containers: [{name: side, $patch: delete}]}}}}
upgrade:
- v1
- ConfigMap
- create kubectl-client-side-apply:
    metadata: {annotations: {kubectl.kubernetes.io/last-applied-configuration: '{"apiVersion":"v1","kind":"ConfigMap","data":{"a":"1"}}'}}
    data: {a: "1"}
- apply other: {data: {a: "2"}}
- apply kubectl: {data: {a: "2"}, immutable: true}
- patch c: {data: {a: "3"}}
finalizers:
- v1
- Secret
- apply a: {metadata: {finalizers: [x.io/a, x.io/b], labels: {a: b}}, stringData: {a: b}}
- apply b: {metadata: {finalizers: [x.io/c, x.io/a]}}
- apply a: {}
- patch c: {metadata: {$deleteFromPrimitiveList/finalizers: [x.io/c]}}
deployment: [apps/v1, Deployment, create a: *first]
daemons: [apps/v1, DaemonSet, create a: {spec: {selector: *selector, template: *template}}]
stateful:
- apps/v1
- StatefulSet
- create a: {spec: {selector: *selector, template: *template, volumeClaimTemplates: [{metadata: {name: d}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1024Mi}}}}]}}
- patch a: {spec: {serviceName: other}}
cron: [batch/v1, CronJob, create a: {spec: {schedule: "* * * * *", jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}}}}]
pod: [v1, Pod, create a: *template]
autoscaler: [autoscaling/v2, HorizontalPodAutoscaler, create a: {spec: {maxReplicas: 2, behavior: {}, scaleTargetRef: {kind: Deployment, name: a, apiVersion: apps/v1}}}]
policy: [networking.k8s.io/v1, NetworkPolicy, create a: {spec: {egress: [{ports: [{port: 53}]}]}}]
binding: [rbac.authorization.k8s.io/v1, RoleBinding, create a: {roleRef: {kind: Role, name: a}, subjects: [{kind: User, name: a}]}]
storage: [storage.k8s.io/v1, StorageClass, create a: {provisioner: a}]
service: [v1, Service, create a: {spec: {type: ExternalName, externalName: a.example, ports: [{port: 80}]}}]
limits: [v1, LimitRange, create a: {spec: {limits: [{type: Container, max: {cpu: 2}, min: {memory: 1e3}}]}}]
widgets.example.com:
- apiextensions.k8s.io/v1
- CustomResourceDefinition
- create a:
    spec:
      group: example.com
      scope: Namespaced
      names: {plural: widgets, kind: Widget}
      versions:
      - name: v1
        served: true
        storage: true
        subresources: {status: {}}
        schema:
          openAPIV3Schema:
            type: object
            properties:
              flag: {type: boolean, default: false}
              sizes: {type: array, items: {type: number, minimum: 0, enum: [0, 1.5]}}
              tags: {type: object, additionalProperties: {type: string}}
