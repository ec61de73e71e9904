# Parts of volumes, hooks, shared namespaces and stopping.
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 0s}
services:
  writer:
    <<: *image
    command: [sh, -c, "mkdir -p /data/part; echo part >/data/part/file"]
    volumes: ["data:/data"]
  reader:
    <<: *image
    depends_on: {writer: {condition: service_completed_successfully}}
    volumes: [{type: volume, source: data, target: /part, volume: {subpath: part}}]
    user: "1000"
    command: [sleep, "600"]
    post_start: [{command: [sh, -c, "id -u >/tmp/hook"], user: root}]
  main: {<<: *image, command: [sleep, "601"], ipc: shareable}
  debugger: {<<: *image, command: [sleep, "602"], pid: "service:main", ipc: "service:main"}
  graceful:
    <<: *image
    environment: {RELEASE: "${RELEASE}"}
    command: [sh, -c, "trap 'sleep 1; echo signal >>/data/stop; exit' USR1; touch /tmp/ready; sleep 600 & wait"]
    stop_signal: SIGUSR1
    stop_grace_period: 30s
    volumes: ["data:/data"]
  chosen: {<<: *image, profiles: [extra]}
  other: {<<: *image, profiles: [unused]}
volumes: {data: {}}
---
- up: {RELEASE: "1", COMPOSE_PROFILES: extra}
- {in: reader, run: cat /part/file /tmp/hook, prints: part 0}
- {in: debugger, run: "ps | grep -c '[s]leep 601'", prints: "1"}
- {in: main, run: "echo shared >/dev/shm/file; cat /dev/shm/file", prints: shared}
- {in: debugger, run: cat /dev/shm/file, prints: shared}
- {in: chosen, run: echo runs, prints: runs}
- {in: other, run: echo runs, prints: not running}
- {in: graceful, run: ls /tmp/ready, prints: /tmp/ready}
- up: {RELEASE: "2", COMPOSE_PROFILES: extra}
- {in: graceful, run: "echo $RELEASE; cat /data/stop", prints: 2 signal}
