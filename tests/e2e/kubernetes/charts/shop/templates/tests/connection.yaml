apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-test
  annotations:
    helm.sh/hook: test
spec:
  restartPolicy: Never
  containers:
    - name: test
      image: swarmpy/hello:1
      env:
        - name: PASSWORD
          valueFrom:
            secretKeyRef: {name: {{ .Release.Name }}-db, key: password}
      command: [sh, -ec]
      args:
        - |
          get() { for try in 1 2 3 4 5 6 7 8 9 10; do wget -qO- "$1" && return; sleep 1; done; false; }
          get http://{{ .Release.Name }}-web:8080/
          db={{ .Release.Name }}-db-0.{{ .Release.Name }}-db.{{ .Release.Namespace }}.svc.cluster.local
          [ "$(get http://$db:5432/)" = "$PASSWORD" ]
