apiVersion: apps/v1
kind: Deployment
metadata: {name: on}
spec:
  replicas: 1_000
  minReadySeconds: 1:30
  template:
    metadata: {labels: {no: yes}}
    spec:
      hostNetwork: nope
      containers: [{name: a, image: b, tty: 1}]
