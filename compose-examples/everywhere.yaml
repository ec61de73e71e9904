# A global service, such as a monitoring agent: one task on every node, including new ones.
#   swarmpy stack deploy -c compose-examples/everywhere.yaml everywhere
#   swarmpy service ps everywhere_agent
#   swarmpy service logs everywhere_agent
services:
  agent:
    image: ${HELLO_IMAGE:-swarmpy/hello:1}
    command: ["sh", "-c", "trap 'exit 0' TERM; while :; do cat /proc/loadavg; sleep 5 & wait $$!; done"]
    deploy:
      mode: global
      resources:
        limits: {cpus: "0.1", memory: 32M}
