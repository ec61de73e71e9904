# The Service targets a port that the pod does not declare.
apiVersion: v1
kind: Pod
metadata: {name: page, labels: {app: page}}
spec:
  containers:
  - {name: page, image: "page:1", ports: [{containerPort: 9000}]}
---
apiVersion: v1
kind: Service
metadata: {name: page}
spec:
  selector: {app: page}
  ports:
  - {name: web, port: 80, targetPort: 8080}
  - {name: admin, port: 9000}
