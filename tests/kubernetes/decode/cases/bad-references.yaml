# Fields that would behave differently in the swarm
apiVersion: apps/v1
kind: Deployment
metadata: {name: a}
spec:
  template:
    metadata: {labels: {app: a}}
    spec:
      containers:
        - name: a
          image: a:1
          env:
            - {name: HEAP, valueFrom: {resourceFieldRef: {resource: limits.memory}}}
            - {name: WHOSE, valueFrom: {resourceFieldRef: {containerName: b, resource: limits.memory}}}
            - {name: ORDINAL, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          volumeMounts:
            - {name: data, mountPath: /config, subPath: config}
            - {name: data, mountPath: /files, subPath: files}
            - {name: shared, mountPath: /own, subPathExpr: $(POD)}
            - {name: node, mountPath: /who, subPathExpr: $(WHO)}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: data}}
        - {name: shared, persistentVolumeClaim: {claimName: shared}}
        - {name: node, hostPath: {path: /srv}}
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {labelSelector: {matchExpressions: [{key: app, operator: In, values: [b, c]}]}, topologyKey: kubernetes.io/hostname}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {labelSelector: {matchExpressions: [{key: noisy, operator: Exists}]}, topologyKey: kubernetes.io/hostname}
---
{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: a}, spec: {scaleTargetRef: {name: a}, maxReplicas: 2, metrics: [{type: External}]}}
---
{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: b}, spec: {scaleTargetRef: {name: a}, maxReplicas: 2, metrics: [{type: Resource, resource: {name: cpu, target: {averageValue: 1}}}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: a}, spec: {type: LoadBalancer, loadBalancerSourceRanges: [10.0.0.0/8], ports: [{port: 80}]}}
