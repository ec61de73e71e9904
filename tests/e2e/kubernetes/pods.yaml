apiVersion: v1
kind: Secret
metadata: {name: values}
stringData: {ONE: 'pa$$word', TWO: 'x$(USERNAME)y', THREE: '{{.Node.Hostname}}'}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{name: http, port: 8080, targetPort: 80}]
---
apiVersion: v1
kind: Service
metadata: {name: around}
spec:
  selector: {statefulset.kubernetes.io/pod-name: db-1}
  ports: [{port: 81, targetPort: 80}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
        - name: main
          image: swarmpy/hello:1
          envFrom: [{secretRef: {name: values}}]
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: USERNAME, value: bob}
            - {name: BYKEY, valueFrom: {secretKeyRef: {name: values, key: ONE}}}
            - {name: URL, value: "pg://u:$(BYKEY)@db"}
            - {name: EARLY, value: "$(LATER)"}
            - {name: LATER, value: l}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  podManagementPolicy: Parallel
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
        - name: main
          image: swarmpy/hello:1
          ports: [{containerPort: 80}]
          env:
            - name: INDEX
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
          volumeMounts: [{name: state, mountPath: /state}]
  volumeClaimTemplates:
    - metadata: {name: state}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: around}
spec:
  terminationGracePeriodSeconds: 0
  securityContext: {runAsUser: 1001, fsGroup: 2002}
  initContainers:
    - name: fill
      image: swarmpy/hello:1
      command: [sh, -c, "echo generated > /work/app.conf"]
      volumeMounts: [{name: work, mountPath: /work}]
  containers:
    - name: main
      image: swarmpy/hello:1
      command: [sleep, "600"]
      env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
      volumeMounts:
        - {name: work, mountPath: /app.conf, subPath: app.conf}
        - {name: data, mountPath: /whole}
        - {name: data, mountPath: /first, subPath: first}
        - {name: data, mountPath: /second, subPathExpr: pods/$(POD)}
        - {name: values, mountPath: /secret}
  volumes:
    - {name: work, emptyDir: {medium: Memory}}
    - {name: data, persistentVolumeClaim: {claimName: data}}
    - {name: values, secret: {secretName: values, defaultMode: 256}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: side}
spec:
  completionMode: Indexed
  completions: 1
  template:
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      initContainers:
        - name: helper
          image: swarmpy/hello:1
          restartPolicy: Always
          startupProbe: {tcpSocket: {port: 80}, periodSeconds: 1, failureThreshold: 60}
        - name: check
          image: swarmpy/hello:1
          command: [wget, -qO-, "http://127.0.0.1/"]
      containers:
        - name: work
          image: swarmpy/hello:1
          command: [sh, -c, "hostname; test -e /etc/passwd || echo empty"]
          volumeMounts: [{name: empty, mountPath: /etc}]
      volumes: [{name: empty, emptyDir: {}}]
---
apiVersion: v1
kind: Pod
metadata: {name: crash}
spec:
  containers:
    - name: main
      image: swarmpy/hello:1
      # The first two runs fail, and the third stays up.
      command: [sh, -c, "echo >> /runs/n; n=`wc -l < /runs/n`; echo run $n; [ $n -lt 3 ] && exit 3; sleep 600"]
      volumeMounts: [{name: runs, mountPath: /runs}]
  terminationGracePeriodSeconds: 0
  volumes: [{name: runs, emptyDir: {}}]
---
apiVersion: v1
kind: Pod
metadata: {name: late}
spec:
  activeDeadlineSeconds: 3
  terminationGracePeriodSeconds: 0
  containers: [{name: main, image: "swarmpy/hello:1"}]
