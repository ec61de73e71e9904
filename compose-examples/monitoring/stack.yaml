# Prometheus and Grafana for the swarm that they run on. Every node needs --metrics-tls-port 9377.
# Put the managers' addresses into prometheus.yml, then run in this directory:
#
#   swarmpy apply -f account.yaml
#   (umask 077; swarmpy kubectl create token prometheus -n kube-system --duration 8760h > prometheus.pem)
#   GRAFANA_PASSWORD=... swarmpy stack deploy -c stack.yaml monitoring
#
# Grafana is then on port 3000 of every node, with the user admin.
services:
  prometheus:
    image: prom/prometheus:v3.5.0
    configs:
      - {source: prometheus, target: /etc/prometheus/prometheus.yml}
      - {source: alerts, target: /etc/prometheus/alerts.yml}
    secrets:
      - {source: identity, target: /etc/prometheus/prometheus.pem}
    volumes: ["prometheus:/prometheus"]

  grafana:
    image: grafana/grafana:12.1.0
    ports: ["3000:3000"]
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/grafana-password
    secrets: [grafana-password]
    configs:
      - {source: datasource, target: /etc/grafana/provisioning/datasources/prometheus.yml}
      - {source: dashboards, target: /etc/grafana/provisioning/dashboards/swarmpy.yml}
      - {source: dashboard, target: /etc/grafana/dashboards/swarmpy.json}

configs:
  prometheus: {file: prometheus.yml}
  alerts: {file: alerts.yml}
  datasource: {file: grafana-datasource.yml}
  dashboards: {file: grafana-dashboards.yml}
  dashboard: {file: dashboard.json}

secrets:
  identity: {file: prometheus.pem}
  grafana-password: {environment: GRAFANA_PASSWORD}

volumes:
  prometheus:
