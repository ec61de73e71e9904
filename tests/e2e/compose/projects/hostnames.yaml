# A container with data has the same hostname after a restart. Each run adds its own to a file.
x-image: &image
  image: "swarmpy/hello:1"
  stop_grace_period: 0s
  restart: always
  command: [sh, -c, "hostname >>/data/names; exec hello"]
services:
  named: {<<: *image, volumes: ["named:/data"]}
  declared: {<<: *image, image: "with-volume:1"}
  pod: {<<: *image, volumes: [/data], post_start: [{command: "true"}]}
  replicas: {<<: *image, volumes: ["shared:/data"], scale: 2}
volumes: {named: {}, shared: {}}
---
- {in: "@host", run: "docker commit -c 'VOLUME /data' $(docker create swarmpy/hello:1) with-volume:1"}
- up: {}
- {in: named, run: &count "wc -l </data/names; sort -u /data/names | wc -l", prints: 1 1}
- {in: declared, run: *count, prints: 1 1}
- {in: pod, run: *count, prints: 1 1}
- {in: replicas, run: *count, prints: 2 2}
- {in: named, run: killall httpd}
- {in: declared, run: killall httpd}
- {in: pod, run: killall httpd}
- {in: replicas, run: killall httpd}
- {in: named, run: *count, prints: 2 1}
- {in: declared, run: *count, prints: 2 1}
- {in: pod, run: *count, prints: 2 1}
- {in: replicas, run: *count, prints: 3 2}
