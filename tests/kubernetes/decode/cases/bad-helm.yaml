apiVersion: v1
kind: Service
metadata:
  name: {{ include "shop.name" . }}
