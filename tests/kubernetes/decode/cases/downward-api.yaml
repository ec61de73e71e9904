# Downward API variables and files
apiVersion: batch/v1
kind: Job
metadata: {name: sums}
spec:
  completions: 3
  parallelism: 3
  template:
    metadata: {labels: {app: sums}}
    spec:
      restartPolicy: Never
      containers:
        - name: sum
          image: sum:1
          args: [--part, $(PART)]
          resources: {limits: {cpu: 1500m, memory: 64Mi}}
          env:
            - name: PART
              valueFrom: {fieldRef: {fieldPath: "metadata.annotations['batch.kubernetes.io/job-completion-index']"}}
            - {name: CORES, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
            - {name: OTHER, valueFrom: {resourceFieldRef: {containerName: log, resource: requests.memory, divisor: 1Mi}}}
          volumeMounts: [{name: self, mountPath: /self}, {name: all, mountPath: /all}]
        - {name: log, image: log:1, resources: {requests: {memory: 32Mi}}}
      volumes:
        - name: self
          downwardAPI:
            items:
              - {path: part, fieldRef: {fieldPath: "metadata.annotations['batch.kubernetes.io/job-completion-index']"}}
              - {path: limits/memory, resourceFieldRef: {containerName: sum, resource: limits.memory, divisor: 1Mi}}
        - name: all
          projected:
            sources:
              - downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}
              - configMap: {name: sums, items: [{key: a, path: a}]}
