global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: swarmpy
    scheme: https
    # The identity file holds the key, the certificate and the swarm's CA.
    tls_config: &tls
      ca_file: prometheus.pem
      cert_file: prometheus.pem
      key_file: prometheus.pem
      server_name: node.swarmpy
    # List every manager. They return the same targets, and each target is scraped once.
    http_sd_configs:
      - {url: "https://192.0.2.1:9377/targets", tls_config: *tls}
      - {url: "https://192.0.2.2:9377/targets", tls_config: *tls}
      - {url: "https://192.0.2.3:9377/targets", tls_config: *tls}
