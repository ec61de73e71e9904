# hello.yaml without a container engine: tasks run as plain processes on the node.
# Each process reads its port from the variable PORT.
#   swarmpy stack deploy -c compose-examples/hello-process.yaml hello
services:
  web:
    image: process
    entrypoint: ["${SWARMPY_PYTHON:-python3}", "-m", "swarmpy.testing.hello"]
    ports: ["8080:80"]
    deploy: {replicas: 3}
