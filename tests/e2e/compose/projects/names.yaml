# The names under which containers find each other.
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 0s}
services:
  client:
    <<: *image
    environment: {QUALIFIED: store.names_default, SECOND: names-many-2}
    links: ["store:first", "store:second"]
    extra_hosts: ["fixed.test:10.99.0.1", "host.docker.internal:host-gateway"]
  store:
    <<: *image
    environment: {GREETING: store}
    networks: {default: {aliases: [api.example.test, shared]}, back: {aliases: [hidden]}}
  My_App.v2: {<<: *image, environment: {GREETING: app}, hostname: app, domainname: corp.test}
  private: {<<: *image, networks: [back]}
  searching: {<<: *image, dns_search: [corp.test], dns_opt: ["ndots:1"]}
  left: {<<: *image, links: ["private:peer"], networks: [back]}
  right: {<<: *image, links: ["store:peer"], networks: [back]}
  many: {<<: *image, environment: {GREETING: many}, scale: 2}
networks: {back: {}}
---
- up: {}
- {in: client, run: "get store | cut -d' ' -f1", prints: store}
- {in: client, run: "for n in first second; do get $n | cut -d' ' -f1; done", prints: store store}
- {in: client, run: "for n in api.example.test shared STORE store.; do get $n | cut -d' ' -f1; done", prints: store store store store}
- {in: client, run: "get My_App.v2 | cut -d' ' -f1", prints: app}
- {in: client, run: "get names-store-1 | cut -d' ' -f1", prints: store}
- {in: client, run: "get $SECOND | cut -d' ' -f1", prints: many, swarm: "", warning: does not name a single replica}
- {in: client, run: "get $QUALIFIED | cut -d' ' -f1", prints: store}
- {in: client, run: "get store.names_back || echo no", prints: "no"}
- {in: private, run: "get hidden.names_back | cut -d' ' -f1", prints: store}
- {in: client, run: "ping -c1 -W2 store >/dev/null && echo answers", prints: answers}
- {in: client, run: "for n in private hidden; do get $n || echo no; done", prints: no no}
- {in: private, run: "get hidden | cut -d' ' -f1", prints: store}
- {in: client, run: "nslookup -type=a many | grep -c '^Address: '", prints: "2", swarm: "1", warning: use tasks.many}
- {in: left, run: "nslookup -type=a peer | grep -c '^Address: '", prints: "1", swarm: "2", warning: give each link its own alias}
- {in: My_App.v2, run: "hostname; hostname -f", prints: app app.corp.test}
- {in: client, run: "grep fixed /etc/hosts; grep -c host.docker.internal /etc/hosts", prints: 10.99.0.1 fixed.test 1}
- {in: searching, run: "grep -E '^(search|options)' /etc/resolv.conf", prints: "search corp.test options ndots:1"}
