# `docker exec NAME` reaches the current container, also in a shared network and after an update.
x-swarmpy: {container_names: true}
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 0s, environment: {RELEASE: $RELEASE}}
services:
  web: {<<: *image, container_name: site, deploy: {update_config: {order: start-first}}}
  db: {<<: *image, container_name: db, volumes: [/data], restart: always}
  vpn: {<<: *image, container_name: tunnel}
  app: {<<: *image, container_name: inner, network_mode: "service:vpn", pid: "service:vpn", command: [sleep, "9999"]}
---
- up: {RELEASE: "1"}
- {in: "@host", run: &each "for n in site db tunnel inner; do docker exec $n sh -c 'echo $RELEASE'; done", prints: 1 1 1 1}
- up: {RELEASE: "2"}
- {in: "@host", run: *each, prints: 2 2 2 2}
- {in: "@host", run: "docker exec db killall httpd; sleep 3"}
- {in: "@host", run: *each, prints: 2 2 2 2}
