apiVersion: v1
kind: Pod
metadata: {name: told, labels: {app: told, tier: one}}
spec:
  initContainers:
    - {name: log, image: log:1, restartPolicy: Always}
    - {name: fetch, image: fetch:1}
  containers:
    - name: told
      image: told:1
      volumeMounts:
        - {name: self, mountPath: /self}
        - {name: all, mountPath: /all}
        - {name: disk, mountPath: /disk}
        - {name: share, mountPath: /share}
  volumes:
    - name: self
      downwardAPI:
        items:
          - {path: labels, fieldRef: {fieldPath: metadata.labels}}
          - {path: name, fieldRef: {fieldPath: metadata.name}}
    - name: all
      projected:
        sources:
          - configMap: {name: app, items: [{key: a, path: a}]}
          - secret: {name: key, items: [{key: b, path: keys/b}]}
          - serviceAccountToken: {path: token}
    - {name: disk, gcePersistentDisk: {pdName: disk}}
    - {name: share, nfs: {server: 10.0.0.5, path: /share}}
