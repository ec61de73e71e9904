# The keys that are passed on to the engine, and those that are ignored.
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 0s}
services:
  base: {<<: *image, environment: {FROM: base}, privileged: true}
  app:
    extends: base
    privileged: false
    label_file: labels
    annotations: {team: shop}
    cpu_period: 50000
    cpu_quota: 25000
    device_cgroup_rules: ["c 1:3 mr"]
    mem_limit: 64m
    memswap_limit: 128m
    platform: linux
    pull_policy: never
    runtime: runc
    userns_mode: host
    attach: false
    expose: ["90"]
    mac_address: "02:00:00:00:00:07"
    develop: {watch: [{action: sync, path: ., target: /source}]}
  limited:
    <<: *image
    labels: {role: limited}
    deploy: {replicas: 2, resources: {limits: {cpus: "0.5", memory: 64m, pids: 40}}}
  prepared:
    <<: *image
    volumes: ["data:/data"]
    pre_start: [{command: [sh, -c, "echo prepared >/data/file"]}]
  terminal: {<<: *image, entrypoint: sh, tty: true, restart: "no"}
volumes: {data: {}}
---
- {in: "@host", run: echo role=app >labels}
- up: {}
- {in: base, run: "mount -t tmpfs tmpfs /www && echo mounted", prints: mounted}
- {in: app, run: "echo $FROM; mount -t tmpfs tmpfs /www || echo refused", prints: base refused}
- in: "@host"
  run: >-
    docker inspect $(docker ps -qf label=role=app) -f '{{with .HostConfig}} {{.Annotations.team}}
    {{.DeviceCgroupRules}} {{.MemorySwap}} {{.Runtime}} {{.UsernsMode}} {{end}}'
  prints: shop [c 1:3 mr] 134217728 runc host
- in: app
  run: cd /sys/fs/cgroup; cat cpu.max cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us | xargs | awk '{print $1 / $2}'
  prints: "0.5"
- {in: app, run: "grep -c 02:00:00:00:00:07 /sys/class/net/eth0/address", prints: "1", swarm: "0", warning: "mac_address: has no effect"}
- in: "@host"
  run: docker inspect $(docker ps -qf label=role=limited) -f '{{with .HostConfig}} {{.NanoCpus}} {{.Memory}} {{.PidsLimit}} {{end}}'
  prints: 500000000 67108864 40 500000000 67108864 40
- {in: prepared, run: cat /data/file, prints: prepared}
- {in: terminal, run: "sleep 2; cat /proc/1/comm", prints: sh}
