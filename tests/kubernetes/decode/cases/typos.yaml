//secret.yaml
apiVersion: v1
kind: Secrets
metadata:
  name: key     //its name
type: Opaque
stringData:
  url: http://key.example//x // text
---
apiVersion: v1
kind: configmap
metadata:
  name: page
data:
  page: |
    // this is text
    hello
