apiVersion: v1
kind: ConfigMap
metadata: {name: a}
data: {a: "1"}
data: {b: "2"}
