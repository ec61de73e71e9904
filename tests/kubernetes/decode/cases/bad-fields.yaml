apiVersion: apps/v1
kind: Deployment
metadata: {name: Web_1}
spec:
  replicas: three
  selecter: {matchLabels: {app: web}}
  selector: {matchLabels: {app: other}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
        - image: web
          imagePullPolicy: always
          ports: [{containerPort: http}]
          env: [{name: A=B, value: x}, {name: C, valueFrom: {}}]
          resources: {limits: {cpu: 1 core, memory: 12XB}}
          readinessProbe: {httpGet: {port: web}}
          volumeMounts: [{name: data, mountPath: data}, {name: dota, mountPath: /data}]
      volumes:
        - {name: data, csi: {driver: x}}
---
apiVersion: v1
kind: Service
metadata: {}
spec:
  type: Loadbalancer
  ports: [{targetPort: 80}]
---
apiVersion: v1
kind: Deployment
metadata: {name: web}
---
apiVersion: apps/v1
kind: Penguin
metadata: {name: web}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: job}
spec:
  schedule: "61 * * * *"
  jobTemplate: {spec: {template: {spec: {containers: [{name: a, image: a}]}}}}
---
apiVersion: v1
kind: Secret
metadata: {name: key}
data: {a: "not base64!"}
