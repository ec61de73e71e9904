apiVersion: apps/v1
kind: Deployment
metadata: {name: a}
spec:
  template:
    spec:
      containers:
        - {name: a, image: b, securityContext: {capabilities: {add: [net-admin]}}, resources: {limits: {memory: 1Ki}}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: b}
data: {"a b": c}
---
apiVersion: v1
kind: Service
metadata: {name: c}
spec: {ports: [{port: 80}, {port: 80}]}
