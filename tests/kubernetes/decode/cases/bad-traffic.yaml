{apiVersion: v1, kind: Service, metadata: {name: a}}
---
{apiVersion: v1, kind: Service, metadata: {name: b}, spec: {ports: [{port: http}, {port: 80, targetport: 8080}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: c}, spec: {type: ExternalName}}
---
{apiVersion: v1, kind: Service, metadata: {name: d}, spec: {selector: [app], ports: [{port: 80, protocol: tcp}]}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: a}, spec: {rules: [{host: a, http: {paths: [{path: /}]}}]}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: b}
spec:
  rules:
    - http:
        paths:
          - {path: /, pathType: prefix, backend: {service: {name: web}}}
          - {path: /a, backend: {resource: {kind: Bucket, name: a}}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: a}
spec: {podSelector: {matchLabel: {a: b}}, policyTypes: [ingress], ingress: [{form: []}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: guarded
  annotations:
    nginx.ingress.kubernetes.io/auth-type: digest
    nginx.ingress.kubernetes.io/auth-secret: nowhere
    nginx.ingress.kubernetes.io/auth-url: https://$host/auth
    nginx.ingress.kubernetes.io/backend-protocol: FCGI
    nginx.ingress.kubernetes.io/limit-rps: many
    nginx.ingress.kubernetes.io/proxy-read-timeout: long
    nginx.ingress.kubernetes.io/rewrite-target: /$1
spec:
  rules:
    - http: {paths: [{path: "/(a|b)/.*", backend: {service: {name: web, port: {number: 80}}}}]}
