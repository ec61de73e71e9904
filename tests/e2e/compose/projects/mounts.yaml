# The options of a tmpfs, and the mounts that services share.
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 0s}
services:
  memory:
    <<: *image
    user: "1000"
    command: [sleep, "600"]
    tmpfs: ["/programs:exec", "/own:uid=1000,gid=1000,mode=0700"]
  first: {<<: *image, volumes: ["one:/both"]}
  source: {<<: *image, volumes: [/anonymous, /etc, "other:/both"], tmpfs: /private}
  reader: {<<: *image, environment: {RELEASE: "${RELEASE}"}, volumes_from: [first, "source:ro"]}
  joined: {<<: *image, network_mode: "service:first", command: [sh, -c, "echo joined >/anonymous/joined; sleep 600"], volumes_from: [source]}
  alias: {<<: *image, volumes: ["same:/both"]}
volumes:
  one: {}
  other: {name: mounts-other}
  same: {name: mounts-other}
---
- up: {RELEASE: "1"}
- {in: memory, run: "cp /bin/busybox /programs && /programs/busybox echo ran", prints: ran}
- {in: memory, run: "touch /own/file && stat -c '%u %g %a' /own", prints: 1000 1000 700}
- {in: source, run: "echo a >/anonymous/file; echo b >/both/file; cat /anonymous/joined", prints: joined}
- {in: reader, run: "cat /anonymous/file /both/file; cut -d: -f1 /etc/passwd", prints: a b root}
- {in: reader, run: "[ -e /private ] || echo absent", prints: absent}
- {in: alias, run: cat /both/file, prints: b}
- up: {RELEASE: "2"}
- {in: reader, run: "echo $RELEASE; cat /anonymous/file", prints: 2 a}
