services:
  proxied:
    image: shop:1
    x-swarmpy: {update: {canary: {percent: 10, for: 2m}}}
  sqlite:
    image: shop:1
    volumes: [data:/data]
    x-swarmpy: {ingress: {host: sqlite.example}, update: {canary: {}}}
  shared:
    image: shop:1
    volumes: [data:/data]
    deploy: {update_config: {order: start-first}}
    x-swarmpy: {ingress: {host: shared.example}, update: {canary: {}}}
  port:
    image: shop:1
    ports: [{target: 25, published: 25, mode: host}]
    x-swarmpy: {update: {canary: {}}}
  host:
    image: shop:1
    network_mode: host
    x-swarmpy: {update: {canary: {}}}
  db:
    image: shop:1
    x-swarmpy: {stateful: true, update: {canary: {}}}
  job:
    image: shop:1
    deploy: {mode: replicated-job}
    x-swarmpy: {update: {canary: {}}}
  brief:
    image: shop:1
    x-swarmpy: {ingress: {host: brief.example}, update: {canary: {for: 0s}}}
volumes:
  data:
