apiVersion: v1
kind: List
items:
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: db}
    spec:
      serviceName: db
      replicas: 3
      podManagementPolicy: Parallel
      updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 2}}
      selector: {matchLabels: {app: db}}
      template:
        metadata: {labels: {app: db}}
        spec:
          containers:
            - name: db
              image: postgres:17
              volumeMounts: [{name: data, mountPath: /var/lib/postgresql/data}]
      volumeClaimTemplates:
        - metadata: {name: data}
          spec:
            accessModes: [ReadWriteOnce]
            resources: {requests: {storage: 1Gi}}
  - apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: agent, namespace: monitoring}
    spec:
      selector: {matchLabels: {app: agent}}
      template:
        metadata: {labels: {app: agent}}
        spec:
          hostNetwork: true
          containers: [{name: agent, image: agent:1}]
  - apiVersion: v1
    kind: ReplicationController
    metadata: {name: old}
    spec:
      selector: {app: old}
      template:
        metadata: {labels: {app: old}}
        spec: {containers: [{name: old, image: old:1}]}
  - apiVersion: apps/v1
    kind: ReplicaSet
    metadata: {name: set}
    spec:
      replicas: 2
      selector: {matchExpressions: [{key: app, operator: In, values: [set]}]}
      template:
        metadata: {labels: {app: set}}
        spec: {containers: [{name: set, image: set:1}]}
  - apiVersion: v1
    kind: Pod
    metadata: {name: alone, labels: {app: alone}}
    spec:
      restartPolicy: OnFailure
      hostAliases: [{ip: 10.0.0.9, hostnames: [legacy, legacy.example]}]
      containers: [{name: alone, image: alone:1, imagePullPolicy: Always}]
  - apiVersion: batch/v1
    kind: Job
    metadata: {name: import}
    spec:
      completions: 6
      parallelism: 2
      backoffLimit: 3
      activeDeadlineSeconds: 600
      ttlSecondsAfterFinished: 60
      template:
        spec:
          restartPolicy: Never
          containers: [{name: import, image: import:1}]
  - apiVersion: batch/v1
    kind: CronJob
    metadata: {name: backup}
    spec:
      schedule: "30 3 * * *"
      timeZone: Europe/Berlin
      concurrencyPolicy: Forbid
      startingDeadlineSeconds: 60
      successfulJobsHistoryLimit: 1
      jobTemplate:
        spec:
          template:
            spec:
              restartPolicy: OnFailure
              containers: [{name: backup, image: backup:1}]
