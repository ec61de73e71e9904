# Three services behind one hostname. Every node routes port 80; no port is published.
#   swarmpy stack deploy -c compose-examples/ingress.yaml shop
#   curl -H 'Host: shop.example' http://127.0.0.1/         version 1 for 90% of requests
#   curl -H 'Host: shop.example' http://127.0.0.1/api
#   swarmpy ingress explain shop.example/api
services:
  web:
    image: ${HELLO_IMAGE:-swarmpy/hello:1}
    x-swarmpy: {ingress: {host: shop.example, weight: 90}}
    deploy: {replicas: 2}
  next:
    image: ${NEXT_IMAGE:-swarmpy/hello:2}
    x-swarmpy: {ingress: {host: shop.example, weight: 10}}
  api:
    image: ${HELLO_IMAGE:-swarmpy/hello:1}
    environment: {GREETING: "hello, api"}
    deploy:
      labels:                                  # Traefik's labels also define routes
        - traefik.http.routers.api.rule=Host(`shop.example`) && PathPrefix(`/api`)
        - traefik.http.routers.api.middlewares=plain
        - traefik.http.middlewares.plain.stripprefix.prefixes=/api
