# Three key-value stores with stable names (db-0, db-1, db-2) and a volume each.
#   swarmpy stack deploy -c compose-examples/stateful.yaml stateful
#   swarmpy service ps stateful_db; swarmpy volume ls
#   swarmpy task exec stateful_db-0 hostname
services:
  db:
    image: ${KV_IMAGE:-swarmpy/hello:1}
    command: [/bin/kv]
    volumes: ["data:/data"]
    deploy: {replicas: 3}
    stop_grace_period: 1s
    x-swarmpy: {stateful: true}
volumes:
  data:
    labels: {backup: daily}
    x-swarmpy: {scope: slot}
