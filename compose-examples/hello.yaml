# Three replicas of a web page, published on port 8080 of every node.
#   swarmpy stack deploy -c compose-examples/hello.yaml hello
#   curl http://127.0.0.1:8080
services:
  web:
    image: ${HELLO_IMAGE:-swarmpy/hello:1}
    ports: ["8080:80"]
    deploy: {replicas: 3}
