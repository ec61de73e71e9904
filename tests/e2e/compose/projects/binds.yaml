# Bind mounts of a project whose directory is on the host.
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 0s}
services:
  app:
    <<: *image
    environment: {RELEASE: "${RELEASE}"}
    volumes: ["./missing/data:/data", "./site.conf:/etc/site.conf:ro", "./source:/source", "./run:/bin/run"]
  reader: {<<: *image, volumes: ["./missing/data:/data:ro"]}
---
- in: "@host"
  run: |
    echo first >site.conf; chown 7:8 site.conf; chmod 640 site.conf
    mkdir source; echo code >source/file
    printf '#!/bin/sh\necho ran\n' >run; chmod 755 run
- up: {RELEASE: "1"}
- {in: app, run: "stat -c '%u %g %a' /data /etc/site.conf; cat /source/file; run", prints: 0 0 755 7 8 640 code ran}
- {in: app, run: "echo data >/data/file && echo built >/source/output && echo written", prints: written}
- {in: reader, run: cat /data/file, prints: data}
- {in: "@host", run: "cat missing/data/file source/output; echo second >site.conf", prints: data built}
- {in: app, run: cat /etc/site.conf, prints: second}
- up: {RELEASE: "2"}
- {in: app, run: "echo $RELEASE; cat /data/file /source/output", prints: 2 data built}
