apiVersion: 1
providers:
  - {name: swarmpy, type: file, options: {path: /etc/grafana/dashboards}}
