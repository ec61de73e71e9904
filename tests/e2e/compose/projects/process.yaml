# The keys that configure a container's process.
x-image: &image {image: "swarmpy/hello:1", stop_grace_period: 0s}
services:
  user:
    <<: *image
    user: "1000:2000"
    group_add: ["3000"]
    working_dir: /new/directory
    entrypoint: [sleep]
    command: ["600"]
    init: true
    read_only: true
    tmpfs: ["/scratch:size=1m,mode=1770"]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
  tuned:
    <<: *image
    cap_add: [NET_ADMIN]
    sysctls: {net.core.somaxconn: 777}
    ulimits: {nofile: {soft: 1000, hard: 2000}}
    shm_size: 32m
    oom_score_adj: 100
    devices: ["/dev/zero:/dev/other"]
    mem_limit: 64m
    mem_reservation: 32m
    cpus: 0.5
    cpu_shares: 512
    cpuset: "0"
    pids_limit: 50
    labels: {tier: back}
    logging: {driver: json-file, options: {max-size: 1m}}
    stop_signal: SIGUSR1
    post_start: [{command: [touch, /tmp/started]}]
  terminal: {<<: *image, command: [sh], stdin_open: true, tty: true}
  piped: {<<: *image, command: [cat], stdin_open: true}
  shared: {<<: *image, labels: {tier: shared}, cgroup: host, pid: host, ipc: host, uts: host}
---
- up: {}
- {in: user, run: "id -u; id -G; pwd", prints: 1000 2000 3000 /new/directory}
- {in: user, run: "tr '\\0' ' ' </proc/1/cmdline", prints: /sbin/docker-init -- sleep 600}
- {in: user, run: "grep -E 'CapBnd|NoNewPrivs' /proc/1/status", prints: "CapBnd: 0000000000000000 NoNewPrivs: 1"}
- {in: user, run: "grep ' / ' /proc/mounts | cut -d' ' -f4 | cut -c-2; stat -c %a /scratch; df -k /scratch | awk 'END {print $2}'", prints: ro 1770 1024}
- {in: tuned, run: "ip link set lo mtu 9000 && cat /proc/sys/net/core/somaxconn /proc/1/oom_score_adj", prints: 777 100}
- {in: tuned, run: "ulimit -Sn; ulimit -Hn; df -k /dev/shm | awk 'END {print $2}'; head -c3 /dev/other | wc -c; nproc", prints: 1000 2000 32768 3 1}
- {in: tuned, run: ls /tmp/started, prints: /tmp/started}
- in: "@host"
  run: >-
    docker inspect $(docker ps -qf label=tier=back) -f '{{.Config.StopSignal}} {{with .HostConfig}}
    {{.Memory}} {{.NanoCpus}} {{.CpuShares}} {{.PidsLimit}} {{index .LogConfig.Config "max-size"}} {{end}}'
  prints: SIGUSR1 67108864 500000000 512 50 1m
- {in: "@host", run: "docker inspect $(docker ps -qf label=tier=back) -f '{{.HostConfig.MemoryReservation}}'", prints: "33554432", swarm: "0", warning: is not a soft limit}
- {in: terminal, run: "sleep 2; readlink /proc/1/fd/0", prints: /dev/pts/0}
- {in: piped, run: "sleep 2; cat /proc/1/comm; readlink /proc/1/fd/0 | cut -d: -f1", prints: cat pipe}
- {in: shared, run: "pidof dockerd >/dev/null && echo visible", prints: visible}
- in: "@host"
  run: docker inspect $(docker ps -qf label=tier=shared) -f '{{with .HostConfig}} {{.CgroupnsMode}} {{.IpcMode}} {{.UTSMode}} {{end}}'
  prints: host host host
