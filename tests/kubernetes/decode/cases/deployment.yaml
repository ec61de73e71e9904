apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  namespace: shop
  labels: {app: web, version: 1.10}
spec:
  replicas: 3
  minReadySeconds: 5
  revisionHistoryLimit: 4
  progressDeadlineSeconds: 120
  selector:
    matchLabels: {app: web}
  strategy:
    rollingUpdate: {maxSurge: 50%, maxUnavailable: 0}
  template:
    metadata:
      labels: {app: web, tier: front}
      annotations: {checksum/config: abc}
    spec:
      serviceAccountName: web
      terminationGracePeriodSeconds: 45
      nodeSelector: {disk: ssd, kubernetes.io/arch: amd64}
      tolerations:
        - {key: dedicated, operator: Exists, effect: NoSchedule}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                labelSelector: {matchLabels: {app: web}}
                topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: web}}
      securityContext: {runAsUser: 1000, fsGroup: 1000}
      initContainers:
        - name: migrate
          image: shop/web:3
          command: [migrate, $(DATABASE)]
          env: [{name: DATABASE, value: db}]
      containers:
        - name: web
          image: shop/web:3
          args: ["--listen", ":8080"]
          ports:
            - {name: http, containerPort: 8080}
            - {containerPort: 9090, hostPort: 9090}
          env:
            - {name: COLOUR, value: "{{blue}}"}
            - {name: WHERE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: HOST, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: SELF, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ADDRESS, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: TIER, valueFrom: {fieldRef: {fieldPath: "metadata.labels['tier']"}}}
            - {name: CPUS, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
            - {name: KEY, valueFrom: {secretKeyRef: {name: api, key: key, optional: true}}}
          envFrom:
            - {prefix: APP_, configMapRef: {name: app}}
          resources:
            requests: {cpu: 250m, memory: 64Mi}
            limits: {cpu: "1.5", memory: 128M}
          readinessProbe: {httpGet: {path: /ready, port: http}, periodSeconds: 2}
          livenessProbe: {tcpSocket: {port: 8080}, failureThreshold: 5}
          startupProbe: {exec: {command: [warm]}}
          lifecycle: {preStop: {exec: {command: [drain]}}}
          securityContext:
            runAsGroup: 2000
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]}
          volumeMounts:
            - {name: config, mountPath: /etc/app}
            - {name: config, mountPath: /app.conf, subPath: app.conf}
            - {name: key, mountPath: /run/key, readOnly: true}
            - {name: cache, mountPath: /cache}
            - {name: data, mountPath: /data}
            - {name: logs, mountPath: /logs, subPath: web}
      volumes:
        - {name: config, configMap: {name: app, defaultMode: 0440}}
        - {name: key, secret: {secretName: api, items: [{key: key, path: api/key, mode: 256}]}}
        - {name: cache, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
        - {name: data, persistentVolumeClaim: {claimName: data}}
        - {name: logs, hostPath: {path: /var/log, type: Directory}}
