# A web page and a key-value store that keeps its data in a node-local volume.
#   swarmpy stack deploy -c compose-examples/counter.yaml counter
#   curl http://127.0.0.1:8081
#   printf 'SET color blue\n' | nc 127.0.0.1 6379
#   printf 'GET color\n' | nc 127.0.0.1 6379
services:
  web:
    image: ${HELLO_IMAGE:-swarmpy/hello:1}
    environment: {GREETING: "counting page"}
    ports: ["8081:80"]
    depends_on: [store]
    deploy: {replicas: 2}
  store:
    image: ${KV_IMAGE:-swarmpy/hello:1}
    command: [/bin/kv]
    ports: ["6379:6379"]
    volumes: ["data:/data"]
    deploy:
      replicas: 1
      placement: {constraints: ["node.labels.disk != slow"]}
volumes:
  data: {}
