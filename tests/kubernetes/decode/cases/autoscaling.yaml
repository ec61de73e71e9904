# Less common forms of autoscalers and pod affinity
apiVersion: apps/v1
kind: Deployment
metadata: {name: api}
spec:
  selector: {matchLabels: {app: api}}
  template:
    metadata: {labels: {app: api}}
    spec:
      containers: [{name: api, image: "api:1", resources: {requests: {cpu: 500m, memory: 256Mi}}}]
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {labelSelector: {matchExpressions: [{key: app, operator: In, values: [api, batch]}]}, topologyKey: kubernetes.io/hostname}
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 10, podAffinityTerm: {labelSelector: {matchExpressions: [{key: noisy, operator: Exists}]}, topologyKey: kubernetes.io/hostname}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: api}
spec:
  scaleTargetRef: {kind: Deployment, name: api}
  maxReplicas: 10
  metrics:
    - {type: ContainerResource, containerResource: {name: cpu, container: api, target: {type: Utilization, averageUtilization: 70}}}
    - {type: Resource, resource: {name: memory, target: {type: AverageValue, averageValue: 192Mi}}}
    - {type: Pods, pods: {metric: {name: requests_per_second}, target: {type: AverageValue, averageValue: "100"}}}
---
{apiVersion: v1, kind: Service, metadata: {name: api}, spec: {type: LoadBalancer, selector: {app: api}, ports: [{port: 80, nodePort: 30080}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}}
