# Restart policies, and a profile without a name. Each run adds a line to a file.
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 0s, volumes: ["runs:/runs"]}
services:
  watcher: {<<: *image}
  never: {<<: *image, restart: "no", command: [sh, -c, "echo >>/runs/never; exit 1"]}
  limited: {<<: *image, restart: "on-failure:2", command: [sh, -c, "echo >>/runs/limited; exit 1"]}
  succeeds: {<<: *image, restart: on-failure, command: [sh, -c, "echo >>/runs/succeeds; [ $$(wc -l </runs/succeeds) = 2 ]"]}
  always: {<<: *image, restart: unless-stopped, command: [sh, -c, "echo >>/runs/always; [ $$(wc -l </runs/always) -lt 3 ] || exec hello"]}
  layer: {<<: *image, restart: always, volumes: []}
  once: {<<: *image, restart: "no", command: [sh, -c, "echo >>/runs/once"]}
  migrate: {<<: *image, command: [sh, -c, "echo >>/runs/migrate"]}
  search: {<<: *image, profiles: ["", search]}
  after: {<<: *image, depends_on: [once]}
  unhealthy:
    <<: *image
    command: [sh, -c, "echo >>/runs/unhealthy; exec hello"]
    restart: always
    healthcheck: {test: [CMD, "false"], interval: 1s, retries: 1}
volumes: {runs: {}}
---
- up: {}
- {in: always, run: "wc -l </runs/always", prints: "3"}
- {in: after, run: "wc -l </runs/once", prints: "1"}
- {in: watcher, run: "sleep 5; for n in never limited succeeds; do wc -l </runs/$n; done", prints: 1 3 2}
- {in: watcher, run: "[ $(wc -l </runs/migrate) = 1 ] && echo once || echo again", prints: once}
- {in: search, run: echo runs, prints: runs}
- {in: layer, run: "touch /tmp/own; ls /tmp/own", prints: /tmp/own}
- {in: layer, run: "killall httpd; sleep 5"}
- {in: layer, run: "ls /tmp/own || echo lost", prints: /tmp/own}
- {in: watcher, run: "[ $(wc -l </runs/unhealthy) = 1 ] && echo kept || echo replaced", prints: kept}
- up: {}
- {in: watcher, run: "sleep 3; wc -l </runs/once", prints: "2", swarm: "1", warning: does not run it again}
