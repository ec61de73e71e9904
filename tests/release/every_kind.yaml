# With every_kind_kubernetes.yaml, this stack puts a row into nearly every table of the store.
services:
  web:
    image: swarmpy/hello:1
    environment: {GREETING: "${GREETING}"}
    ports: ["8080:80"]
    configs: [motd]
    secrets: [password]
    networks: [front]
    healthcheck: {test: [CMD, "true"], interval: 1s}
    stop_grace_period: 1s
    x-swarmpy: {ingress: {host: shop.example, tls: cluster}}
    deploy: {replicas: 2}
  db:
    image: swarmpy/hello:1
    command: [sh, -c, "date >>/data/starts; exec sleep 9999"]
    volumes: ["slot:/data", "pinned:/pinned"]
    networks: [front]
    stop_grace_period: 1s
    x-swarmpy: {stateful: true}
  agent:
    image: swarmpy/hello:1
    volumes: ["local:/local"]
    stop_grace_period: 1s
    deploy: {mode: global}
  migrate:
    image: swarmpy/hello:1
    command: ["true"]
    deploy: {mode: replicated-job}
  yearly:
    image: swarmpy/hello:1
    command: ["true"]
    x-swarmpy: {cron: {schedule: "0 0 29 2 *"}}
networks:
  front: {}
volumes:
  slot: {x-swarmpy: {scope: slot}}
  pinned: {x-swarmpy: {scope: pinned}}
  local: {}
configs:
  motd: {content: welcome}
secrets:
  password: {environment: PASSWORD}
