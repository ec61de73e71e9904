# What a container finds while the others start.
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 0s}
services:
  slow:
    <<: *image
    environment: {GREETING: slow}
    ports: ["8080:80"]
    healthcheck: {test: [CMD, test, -e, /tmp/ready], interval: 1s, start_period: 10m, start_interval: 1s}
  proxy:    # like nginx, it resolves its upstream once
    <<: *image
    depends_on: [slow]
    command: [sh, -c, "nslookup -type=a slow | awk '/^Address: / {print $$2}' >/tmp/upstream; exec hello"]
  rare:
    <<: *image
    environment: {GREETING: rare}
    healthcheck: {test: [CMD, "true"], interval: 10m}
  optional: {<<: *image, depends_on: {broken: {condition: service_completed_successfully, required: false}}}
  broken: {<<: *image, command: ["false"]}
---
- up: {}
- {in: proxy, run: "wc -l </tmp/upstream", prints: "1"}
- {in: proxy, run: "get slow | cut -d' ' -f1", prints: slow, swarm: "", warning: a starting container gets no traffic}
- {in: "@client", run: "get $HOST:8080 | cut -d' ' -f1", prints: slow, swarm: "", warning: a starting container gets no traffic}
- {in: slow, run: "touch /tmp/ready && echo ready", prints: ready}
- {in: proxy, run: "get $(cat /tmp/upstream) | cut -d' ' -f1", prints: slow}
- {in: proxy, run: "get rare | cut -d' ' -f1", prints: rare}
- {in: optional, run: echo runs, prints: runs}
