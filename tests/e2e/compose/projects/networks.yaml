# Static addresses, external networks, a shared network namespace, and the Docker socket.
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 0s}
services:
  fixed: {<<: *image, environment: {GREETING: fixed, NODE: 172.28.0.1}, networks: {lan: {ipv4_address: 172.28.0.20}}}
  client: {<<: *image, networks: [lan, outside]}
  guest: {<<: *image, environment: {GREETING: guest}, networks: [outside]}
  vpn: {<<: *image, environment: {GREETING: vpn}, networks: [lan], ports: ["8080:81"]}
  tunneled: {<<: *image, environment: {GREETING: tunneled, PORT: 81}, network_mode: "service:vpn"}
  onhost: {<<: *image, environment: {GREETING: onhost, PORT: 8100}, network_mode: host}
  nested: {<<: *image, image: "dind:1"}
  tool:
    <<: *image
    volumes: ["/usr:/usr:ro", "/lib:/lib:ro", "/lib64:/lib64:ro", "${SOCKET:-/var/run/docker.sock}:/var/run/docker.sock"]
networks:
  lan: {ipam: {config: [{subnet: 172.28.0.0/24}]}}
  outside: {external: true}
---
- network: outside
- {in: "@host", run: "docker tag swarmpy/hello:1 dind:1"}
- up: {}
- {in: fixed, run: hostname -i, prints: 172.28.0.20}
- {in: client, run: "for h in 172.28.0.20 fixed guest vpn:81; do get $h | cut -d' ' -f1; done", prints: fixed fixed guest tunneled}
- {in: fixed, run: "ip route | awk '/default/ {print $3}'", prints: 172.28.0.1, swarm: 172.28.0.254, warning: use 172.28.0.254}
- {in: fixed, run: "get $(ip route | awk '/default/ {print $3}'):8100 | cut -d' ' -f1", prints: onhost}
- {in: nested, run: "cat /sys/class/net/eth0/mtu", prints: "1500", swarm: "1390", warning: --mtu=1350}
- in: tool
  run: >-
    /usr/bin/curl -s --unix-socket /var/run/docker.sock http://engine/containers/$(hostname)/json |
    grep -oE '"com.docker.(compose.service|swarm.service.name)":"[a-z_]*"'
  prints: '"com.docker.compose.service":"tool"'
  swarm: '"com.docker.swarm.service.name":"networks_tool"'
  warning: use the tool's Swarm mode
- {in: tunneled, run: "get localhost | cut -d' ' -f1", prints: vpn}
- {in: "@client", run: "get $HOST:8080 | cut -d' ' -f1", prints: tunneled}
