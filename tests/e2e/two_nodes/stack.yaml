# Each node has a client and its neighbour. All four run the echo server and a web server.
x-task: &task
  image: swarmpy/echo:1
  command: [sh, -c, "/echo 7 & exec hello"]
x-n1: &n1 {placement: {constraints: [node.hostname==n1]}}
x-n2: &n2 {placement: {constraints: [node.hostname==n2]}}
services:
  client-n1:
    <<: *task
    deploy: *n1
    networks: [encrypted, plain]
    ports: ["7001:7", "7001:7/udp"]
  client-n2:
    <<: *task
    deploy: *n2
    networks: [encrypted, plain]
    ports: ["7002:7", "7002:7/udp"]
    hostname: routed
    x-swarmpy: {ingress: {host: echo.test, port: 80}}
  neighbour-n1:
    <<: *task
    deploy: *n1
    networks: [plain]
    ports: ["7003:7", "7003:7/udp"]
  neighbour-n2:
    <<: *task
    deploy: *n2
    networks: [plain]
    ports: ["7004:7", "7004:7/udp"]
networks:
  encrypted:
    driver: overlay
    ipam: {config: [subnet: 10.48.0.0/24]}
  plain:
    driver: overlay
    ipam: {config: [subnet: 10.48.1.0/24]}
    driver_opts: {encrypted: "false"}
