# Published ports, and the addresses that a server sees.
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 0s}
x-peer: &peer
  - sh
  - -c
  - |
    mkdir /www/cgi-bin
    printf '#!/bin/sh\necho\necho $$REMOTE_ADDR\n' >/www/cgi-bin/peer
    chmod +x /www/cgi-bin/peer
    echo page >/www/file
    httpd -p 0.0.0.0:81 -h /www
    httpd -p 0.0.0.0:9999 -h /www
    exec httpd -f -p 0.0.0.0:80 -h /www
services:
  web: {<<: *image, command: *peer, ports: ["8080:80", "8090-8091:80-81", "80:80"]}
  local: {<<: *image, environment: {GREETING: local}, ports: ["127.0.0.1:8105:80"]}
  client: {<<: *image, extra_hosts: ["host.docker.internal:host-gateway"]}
  onhost: {<<: *image, network_mode: host, environment: {GREETING: onhost, PORT: 8100}}
  onhostports: {<<: *image, network_mode: host, environment: {GREETING: onhostports, PORT: 8101}, ports: ["8101:8101"]}
  legacy: {<<: *image, network_mode: bridge, environment: {GREETING: legacy}, ports: ["8102:80"]}
  isolated: {<<: *image, network_mode: none}
  inside: {<<: *image, networks: [inner], environment: {GREETING: inside}, ports: ["8103:80"]}
  udp:
    <<: *image
    volumes: ["/usr:/usr:ro", "/lib:/lib:ro", "/lib64:/lib64:ro"]
    ports: ["8104:53/udp"]
    command:
      - /usr/bin/python3
      - -c
      - |
        from socket import *
        server = socket(type=SOCK_DGRAM)
        server.bind(("", 53))
        while client := server.recvfrom(99)[1]:
            server.sendto(client[0].encode(), client)
networks: {inner: {internal: true}}
---
- up: {}
- {in: "@client", run: "for p in 8080 8090 8091 80; do get $HOST:$p/cgi-bin/peer; done", prints: 10.99.0.1 10.99.0.1 10.99.0.1 10.99.0.1}
- {in: "@host", run: "for h in 127.0.0.1 $HOST; do get $h:8080/file; done", prints: page page}
- {in: "@client", run: "for p in 8100 8101 8102; do get $HOST:$p | cut -d' ' -f1; done", prints: onhost onhostports legacy}
- {in: client, run: "[ $(get web/cgi-bin/peer) = $(hostname -i) ] && echo own", prints: own}
- {in: client, run: "get web:9999/file", prints: page}
- {in: client, run: "get host.docker.internal:8100 | cut -d' ' -f1", prints: onhost}
- {in: client, run: "for h in host.docker.internal $HOST; do get $h:8080/file; done", prints: page page}
- {in: web, run: "for h in web $HOST:8080; do get $h/file; done", prints: page page}
- {in: onhost, run: "get 127.0.0.1:8080/file", prints: page}
- {in: client, run: "nc -w2 web 1 </dev/null 2>&1 | grep -o refused", prints: refused}
- in: "@client"
  run: /usr/bin/python3 -c "from socket import *; s = socket(type=SOCK_DGRAM); s.settimeout(2); s.connect(('$HOST', 8104)); s.send(b'x'); print(s.recv(99).decode())"
  prints: 10.99.0.1
- in: udp
  run: /usr/bin/python3 -c "from socket import *; s = socket(type=SOCK_DGRAM); s.settimeout(2); s.connect(('udp', 53)); s.send(b'x'); print(bool(s.recv(99)))"
  prints: "True"
- {in: "@host", run: "get 127.0.0.1:8105 | cut -d' ' -f1; get $HOST:8105 || echo closed", prints: local closed}
- {in: "@client", run: "get $HOST:8105 || echo closed", prints: closed}
- {in: client, run: "get local | cut -d' ' -f1; get $HOST:8105 || echo closed", prints: local closed}
- {in: isolated, run: "ls /sys/class/net", prints: lo}
- {in: inside, run: "ping -c1 -W1 10.99.0.1 >/dev/null || echo cut off", prints: cut off}
- {in: "@client", run: "sleep 2; get $HOST:8103 | cut -d' ' -f1", prints: ""}
- {in: client, run: "ping -c1 -W1 10.99.0.1 >/dev/null && echo reaches", prints: reaches}
