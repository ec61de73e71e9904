# A zero-downtime update: each new replica becomes healthy before an old one stops, and a
# version that does not stay healthy is rolled back.
#   swarmpy stack deploy -c compose-examples/rolling-update.yaml shop
#   HELLO_IMAGE=swarmpy/hello:2 swarmpy stack deploy -c compose-examples/rolling-update.yaml shop
services:
  web:
    image: ${HELLO_IMAGE:-swarmpy/hello:1}
    ports: ["8083:80"]
    healthcheck:
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:80/"]
      interval: 1s
      retries: 3
    deploy:
      replicas: 4
      update_config: {parallelism: 1, order: start-first, monitor: 2s, failure_action: rollback}
