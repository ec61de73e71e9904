# Helm chart output: every default is written out, and none may cause a warning
apiVersion: v1
kind: Service
metadata: {name: shop, annotations: }
spec:
  type: ClusterIP
  clusterIP: None
  clusterIPs: [None]
  internalTrafficPolicy: Cluster
  ipFamilies: [IPv4]
  ipFamilyPolicy: SingleStack
  sessionAffinity: None
  ports: [{name: http, port: 80, targetPort: http, nodePort: null}]
  selector: {app.kubernetes.io/name: shop}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: shop}
spec:
  replicas: 1
  updateStrategy: {type: RollingUpdate, rollingUpdate: {}}
  selector: {matchLabels: {app.kubernetes.io/name: shop}}
  template:
    metadata: {creationTimestamp: null, labels: {app.kubernetes.io/name: shop}}
    spec:
      affinity: {podAffinity: , nodeAffinity: }
      dnsPolicy: ClusterFirst
      enableServiceLinks: true
      schedulerName: default-scheduler
      serviceAccount: default
      serviceAccountName: default
      shareProcessNamespace: false
      preemptionPolicy: PreemptLowerPriority
      securityContext: {fsGroup: 1001, fsGroupChangePolicy: Always, supplementalGroups: [], sysctls: []}
      containers:
        - name: shop
          image: shop:1
          ports: [{name: http, containerPort: 8080}]
          resources: {limits: {}, requests: {}}
          terminationMessagePath: /dev/termination-log
          terminationMessagePolicy: File
          securityContext: {seLinuxOptions: {}, procMount: Default, capabilities: {drop: [all]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: parts, mountPath: /tmp, subPath: tmp-dir}
            - {name: parts, mountPath: /run/shop, subPath: run/dir}
            - {name: node, mountPath: /backup, subPathExpr: $(POD)/backup}
          env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
      volumes:
        - {name: parts, emptyDir: {}}
        - {name: node, hostPath: {path: /srv, type: DirectoryOrCreate}}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], volumeMode: Filesystem, resources: {requests: {storage: 8Gi}}}
