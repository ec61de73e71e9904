# Names before a container is healthy, container names, and a service's own DNS server.
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 0s}
x-check: &check {interval: 1s, start_period: 10m, start_interval: 1s}
services:
  client:
    <<: *image
    depends_on: {own: {condition: service_healthy}, a: {condition: service_healthy}, b: {condition: service_healthy}}
    external_links: ["shop-store:linked"]
  own: {<<: *image, environment: {GREETING: own}, healthcheck: {<<: *check, test: "timeout 2 wget -qO- own"}}
  a: {<<: *image, hostname: host-a, healthcheck: {<<: *check, test: "timeout 2 wget -qO- host-b"}}
  b: {<<: *image, hostname: host-b, healthcheck: {<<: *check, test: "timeout 2 wget -qO- host-a"}}
  store: {<<: *image, environment: {GREETING: store}, container_name: shop-store, hostname: storehost}
  bound:    # like Kafka, it listens on the address of its own name
    <<: *image
    command: [sh, -c, "echo bound >/www/index.html; exec httpd -f -h /www -p $$(ping -c1 -W1 bound | awk -F'[()]' '{print $$2; exit}'):80"]
  resolver:    # answers every query with 192.0.2.7
    <<: *image
    network_mode: host
    volumes: ["/usr:/usr:ro", "/lib:/lib:ro", "/lib64:/lib64:ro"]
    command:
      - /usr/bin/python3
      - -c
      - |
        from socket import *
        server = socket(type=SOCK_DGRAM)
        server.bind(("${HOST}", 53))
        while True:
            query, client = server.recvfrom(512)
            question = query[12 : query.index(0, 12) + 5]
            header, record = bytes.fromhex("8180 0001 0001 0000 0000"), bytes.fromhex("c00c 0001 0001 00000001 0004 c0000207")
            server.sendto(query[:2] + header + question + record, client)
  corporate: {<<: *image, dns: ["${HOST}"]}
---
- up: {}
- {in: client, run: "get own | cut -d' ' -f1", prints: own}
- {in: client, run: "for n in store shop-store storehost linked; do get $n | cut -d' ' -f1; done", prints: store store store store}
- {in: client, run: get bound, prints: bound}
- {in: corporate, run: "nslookup -type=a secret.corp.test | awk '/^Address: / {print $2}'; get store | cut -d' ' -f1", prints: 192.0.2.7 store}
