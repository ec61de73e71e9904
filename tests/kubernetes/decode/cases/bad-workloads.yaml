{apiVersion: apps/v1, kind: Deployment, metadata: {name: a}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: b}, spec: {replicas: -1, template: {metadata: {}}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: c}
spec:
  replicas: 2.5
  strategy: {type: Recreate, rollingUpdate: {maxSurge: 1}}
  template: {spec: {containers: [{name: a, image: b}]}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: d}
spec:
  replicas: 3
  updateStrategy: {rollingUpdate: {maxUnavailable: some}}
  template: {spec: {containers: [{name: a, image: b}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: e}
spec:
  podManagementPolicy: parallel
  volumeClaimTemplates: [{metadata: {name: data}, spec: {volumeMode: Block}}]
  template: {spec: {containers: [{name: a, image: b, volumeMounts: [{name: date, mountPath: /a}]}]}}
---
{apiVersion: batch/v1, kind: Job, metadata: {name: f}, spec: {completions: all, template: {spec: {restartPolicy: Never, containers: [{name: a, image: b}]}}}}
---
{apiVersion: batch/v1, kind: CronJob, metadata: {name: g}, spec: {schedule: every day, timeZone: Berlin, jobTemplate: {}}}
---
{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: h}, spec: {maxReplicas: 3}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: i}
spec:
  scaleTargetRef: {kind: Deployment, name: b}
  metrics: [{type: Pods, pods: {}}, {type: Resource, resource: {name: disk, target: {type: Utilization, averageUtilization: 50}}}]
---
{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: j}, spec: {selector: {}}}
