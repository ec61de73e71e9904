# Volumes, configs and secrets, and their owners and modes.
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 0s}
services:
  app:
    <<: *image
    environment: {RELEASE: "${RELEASE}"}
    secrets: [password, key, {source: variable, target: owned, uid: "7", gid: "8", mode: 0400}]
    configs: [inline, {source: script, target: /bin/script}]
    volumes:
      - named:/named
      - outside:/outside
      - filled:/filled
      - device:/device
      - /anonymous
      - {type: tmpfs, target: /memory, tmpfs: {size: 1m}}
  image: {image: "volume:1", stop_grace_period: 0s, environment: {RELEASE: "${RELEASE}"}, command: [sleep, "600"]}
  copy: {<<: *image, volumes: ["seeded:/etc"]}
  lender: {<<: *image, volumes: ["named:/named", /anonymous]}
  borrower: {<<: *image, volumes_from: ["lender:ro"]}
volumes:
  named: {name: chosen-name}
  outside: {external: true}
  filled: {}
  seeded: {}
  device: {driver: local, driver_opts: {type: none, o: bind, device: ./device}}
secrets:
  password: {file: password}
  key: {file: key}
  variable: {environment: RELEASE}
configs:
  inline: {content: text}
  script: {file: script}
---
- in: "@host"
  run: |
    echo word >password; echo '-----BEGIN PRIVATE KEY-----' >key; chmod 600 key
    printf '#!/bin/sh\necho ran\n' >script; chmod 755 script
    mkdir device; echo device >device/file
    docker run --rm -v outside:/v swarmpy/hello:1 sh -c 'echo earlier >/v/file'
    docker export $(docker create swarmpy/hello:1) | docker import -c 'VOLUME /state' -c 'ENV PATH=/bin' - volume:1
- up: {RELEASE: "1"}
- {in: app, run: "cat /run/secrets/password /inline", prints: word text}
- {in: app, run: "stat -c '%u %g %a' /run/secrets/owned /inline", prints: 7 8 400 0 0 444}
- {in: app, run: "stat -c %a /run/secrets/key", prints: "600", swarm: "444", warning: not 0600 as its source file}
- {in: app, run: "script || echo refused", prints: ran, swarm: refused, warning: not 0755 as its source file}
- {in: app, run: "cat /outside/file /device/file; stat -fc %T /memory", prints: earlier device tmpfs}
- {in: copy, run: "cut -d: -f1 /etc/passwd", prints: root}
- {in: "@host", run: "docker volume ls -q | grep -E 'chosen|filled'", prints: chosen-name files_filled}
- {in: app, run: "echo named >/named/file; echo anonymous >/anonymous/file; echo written", prints: written}
- {in: image, run: "echo state >/state/file; echo written", prints: written}
- {in: borrower, run: cat /named/file, prints: named}
- {in: lender, run: "echo anonymous >/anonymous/file; echo written", prints: written}
- {in: borrower, run: "cat /anonymous/file || echo missing", prints: anonymous}
- up: {RELEASE: "2"}
- {in: app, run: "echo $RELEASE; cat /named/file /anonymous/file", prints: 2 named anonymous}
- {in: image, run: "echo $RELEASE; cat /state/file", prints: 2 state}
