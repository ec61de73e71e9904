apiVersion: v1
kind: Pod
metadata: {name: first}
spec: {priorityClassName: urgent, containers: [{name: a, image: a}]}
---
apiVersion: v1
kind: Pod
metadata: {name: usual}
spec: {containers: [{name: a, image: a}]}
---
apiVersion: v1
kind: Pod
metadata: {name: system}
spec: {priorityClassName: system-node-critical, priority: 2000001000, containers: [{name: a, image: a}]}
---
apiVersion: v1
kind: Pod
metadata: {name: lost}
spec: {priorityClassName: elsewhere, preemptionPolicy: Never, containers: [{name: a, image: a}]}
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: urgent}
value: 1000
preemptionPolicy: Never
description: pays for itself
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: normal}
value: -5
globalDefault: true
