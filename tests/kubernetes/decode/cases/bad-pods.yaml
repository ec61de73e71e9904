apiVersion: v1
kind: Pod
metadata: {name: a}
---
{apiVersion: v1, kind: Pod, metadata: {name: b}, spec: {containers: []}}
---
{apiVersion: v1, kind: Pod, metadata: {name: c}, spec: {containers: {name: a, image: b}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: d}, spec: {containers: [{name: a}]}}
---
apiVersion: v1
kind: Pod
metadata: {name: e}
spec:
  restartPolicy: always
  hostNetwork: "no"
  containers:
    - name: a
      image: b
      command: run --fast
      args: [{a: b}]
      livenessProbe: {httpGet: {port: 80}, exec: {command: [a]}}
      readinessProbe: {periodSeconds: 5}
      startupProbe: {httpGet: {port: 80, scheme: https}}
      lifecycle: {preStop: {}, onStart: {exec: {command: [a]}}}
      resources: {limits: {cpu: -1, memory: 1e}, request: {cpu: 1}}
      env: {A: b}
      envFrom: [{configMapRef: {}}, {secretRef: {name: a}, configMapRef: {name: a}}]
      ports: [{containerPort: 80, protocol: HTTP}, {name: a}]
  volumes:
    - {name: a, emptyDir: {medium: SSD}}
    - {name: b, configMap: {name: a, defaultMode: 9999}}
    - {name: c, secret: {name: a}}
    - {emptyDir: {}}
    - {name: d, configmap: {name: a}}
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
          - matchExpressions: [{key: a, operator: Is, values: [b]}]
          - matchExpressions: [{key: b, operator: Exists}]
  tolerations: [{key: a, operator: equals, effect: noSchedule}]
