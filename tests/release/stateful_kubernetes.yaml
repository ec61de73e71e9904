# Kubernetes objects with data, which a migration must keep.
apiVersion: v1
kind: Secret
metadata: {name: password, namespace: data}
stringData: {password: swordfish}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings, namespace: data}
data: {mode: fast}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: uploads, namespace: data}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: data}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db, version: "1"}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: db
          image: "swarmpy/hello:1"
          env:
            - {name: PASSWORD, valueFrom: {secretKeyRef: {name: password, key: password}}}
            - {name: ADDRESS, value: "db:$(PASSWORD)"}
          volumeMounts:
            - {name: state, mountPath: /state, subPath: db}
            - {name: shared, mountPath: /uploads}
            - {name: config, mountPath: /config}
            - {name: scratch, mountPath: /scratch}
      volumes:
        - {name: shared, persistentVolumeClaim: {claimName: uploads}}
        - {name: config, configMap: {name: settings}}
        - {name: scratch, emptyDir: {}}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
