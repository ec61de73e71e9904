{{- $web := dict "root" . "component" "web" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-web
  labels: {{- include "shop.labels" $web | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "shop.selector" $web | nindent 6 }}
  template:
    metadata:
      labels: {{- include "shop.labels" $web | nindent 8 }}
      annotations:
        checksum/config: {{ .Values.greeting | sha256sum }}
    spec:
      serviceAccountName: {{ .Release.Name }}
      terminationGracePeriodSeconds: 1
      affinity:
        podAffinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 1
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "shop.selector" $web | nindent 20 }}
      containers:
        - name: web
          image: {{ .Values.image }}
          envFrom:
            - configMapRef: {name: {{ .Release.Name }}-web}
          ports:
            - {name: http, containerPort: 80}
          readinessProbe:
            httpGet: {path: {{ ternary "/" "/missing" .Values.ready }}, port: http}
            periodSeconds: 1
          resources:
            requests: {cpu: 10m, memory: 16Mi, ephemeral-storage: 1Mi}
            limits: {memory: 64Mi}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-web
  labels: {{- include "shop.labels" $web | nindent 4 }}
spec:
  sessionAffinity: None
  selector: {{- include "shop.selector" $web | nindent 4 }}
  ports:
    - {name: http, port: 8080, targetPort: http, nodePort: null}
{{- if .Capabilities.APIVersions.Has "policy/v1/PodDisruptionBudget" }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}-web
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "shop.selector" $web | nindent 6 }}
{{- end }}
