# A pod with an init container and two containers that share a volume and localhost. One writes a
# page and the other serves it. A container that crashes or hangs is restarted in place.
#   swarmpy stack deploy -c compose-examples/pod.yaml news
services:
  web:
    image: ${HELLO_IMAGE:-swarmpy/hello:1}
    entrypoint: ["httpd", "-f", "-p", "8080", "-h", "/pages"]
    ports: ["8085:8080"]
    stop_grace_period: 1s                # this web server ignores the stop signal
    volumes: [{type: ephemeral, source: pages, target: /pages}]
    x-swarmpy:
      container_restart: always
      init_containers:
        first:
          image: ${HELLO_IMAGE:-swarmpy/hello:1}
          entrypoint: ["sh", "-c", "echo no news yet >/pages/index.html"]
          volumes: [{type: ephemeral, source: pages, target: /pages}]
      containers:
        writer:
          image: ${HELLO_IMAGE:-swarmpy/hello:1}
          entrypoint:
            - sh
            - -c
            - |
              trap 'exit 0' TERM
              while :; do
                echo "news of $$(date)" >/pages/new && mv /pages/new /pages/index.html
                sleep 1 & wait
              done
          volumes: [{type: ephemeral, source: pages, target: /pages}]
      probes:
        readiness: {http: ":8080/", period: 1s}
        liveness: {http: ":8080/", period: 2s}
