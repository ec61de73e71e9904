apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  updateStrategy: {rollingUpdate: {maxUnavailable: 10%}}
  template:
    metadata: {labels: {app: agent}}
    spec:
      hostNetwork: true
      hostPID: true
      dnsPolicy: None
      dnsConfig: {nameservers: [10.0.0.2], searches: [example], options: [{name: ndots, value: "2"}]}
      securityContext:
        runAsUser: 65534
        runAsNonRoot: true
        supplementalGroups: [4]
        sysctls: [{name: net.core.somaxconn, value: "1024"}]
      containers:
        - name: agent
          image: agent:1
          stdin: true
          ports: [{name: metrics, containerPort: 9100, hostPort: 9100}]
          securityContext:
            allowPrivilegeEscalation: false
            seccompProfile: {type: Unconfined}
          volumeMounts: [{name: root, mountPath: /host, mountPropagation: HostToContainer, readOnly: true}]
        - {name: driver, image: driver:1, securityContext: {privileged: true, runAsUser: 0}}
      volumes: [{name: root, hostPath: {path: /}}]
