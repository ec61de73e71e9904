apiVersion: v1
kind: ConfigMap
metadata: {name: a}
data: {a: !!python/object/apply:os.system [ls]}
