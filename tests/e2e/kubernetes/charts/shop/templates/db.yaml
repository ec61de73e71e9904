{{- $db := dict "root" . "component" "db" }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-db
  labels: {{- include "shop.labels" $db | nindent 4 }}
spec:
  replicas: 1
  serviceName: {{ .Release.Name }}-db
  updateStrategy: {type: RollingUpdate, rollingUpdate: {}}
  selector:
    matchLabels: {{- include "shop.selector" $db | nindent 6 }}
  template:
    metadata:
      labels: {{- include "shop.labels" $db | nindent 8 }}
    spec:
      serviceAccountName: {{ .Release.Name }}
      terminationGracePeriodSeconds: 1
      securityContext: {fsGroup: 1001, fsGroupChangePolicy: Always, supplementalGroups: [], sysctls: []}
      containers:
        - name: db
          image: swarmpy/hello:1
          command: [sh, -ec]
          args:
            - |
              [ -e /data/index.html ] || cp /secrets/password /data/index.html
              touch /tmp/started
              exec httpd -f -p 5432 -h /data
          securityContext:
            runAsUser: 1001
            runAsGroup: 1001
            runAsNonRoot: true
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
            seLinuxOptions: {}
          ports:
            - {name: db, containerPort: 5432}
          readinessProbe:
            exec: {command: [test, -e, /tmp/started]}
            periodSeconds: 1
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: password, mountPath: /secrets}
            - {name: scratch, mountPath: /tmp, subPath: tmp-dir}
      volumes:
        - {name: password, secret: {secretName: {{ .Release.Name }}-db}}
        - {name: scratch, emptyDir: {}}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-db
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "shop.selector" $db | nindent 4 }}
  ports:
    - {name: db, port: 5432, targetPort: db}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-db
spec:
  # It selects no pod. A selected one would wait, because a loopback node enforces no policy.
  podSelector:
    matchLabels: {{- include "shop.selector" (dict "root" . "component" "standby") | nindent 6 }}
  policyTypes: [Ingress, Egress]
  egress: [{}]
  ingress:
    - ports: [{port: 5432}]
