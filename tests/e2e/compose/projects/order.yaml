# A condition on the service whose network is shared, and a restart after a dependency's update.
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 0s, volumes: ["runs:/runs"]}
services:
  vpn:
    <<: *image
    command: [sh, -c, "sleep 8; echo connected >>/runs/tunnel; exec hello"]
    healthcheck: {test: [CMD, grep, connected, /runs/tunnel], interval: 1s, retries: 60}
  tunneled:
    <<: *image
    network_mode: service:vpn
    depends_on: {vpn: {condition: service_healthy}}
    command: [sh, -c, "echo started >>/runs/tunnel; exec sleep 9999"]
  db: {<<: *image, environment: {RELEASE: $RELEASE}}
  follows:
    <<: *image
    depends_on: {db: {condition: service_started, restart: true}}
    command: [sh, -c, "echo >>/runs/follows; exec hello"]
  stays: {<<: *image, depends_on: [db], command: [sh, -c, "echo >>/runs/stays; exec hello"]}
volumes: {runs: {}}
---
- up: {RELEASE: "1"}
- {in: tunneled, run: cat /runs/tunnel, prints: connected started}
- {in: db, run: &count "sleep 3; echo $RELEASE; wc -l </runs/follows; wc -l </runs/stays", prints: 1 1 1}
- up: {RELEASE: "1"}
- {in: db, run: *count, prints: 1 1 1}
- up: {RELEASE: "2"}
- {in: db, run: *count, prints: 2 2 1}
