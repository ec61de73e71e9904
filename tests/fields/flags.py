"""For each field, the flags of `service update` that set it to its value in samples.py."""

from typing import Any

from swarmpy.pb import specs_pb2 as specs
from swarmpy.pb import types_pb2 as types


def _files(field: str, flag: str, name: str, other: str) -> dict[str, str]:
    base = f"{flag} shop_{name}:/{name}"
    return {
        f"{field}.name": f"{flag} {other}:/{name}",
        f"{field}.target": f"{flag}-rm shop_{name} {flag} shop_{name}:/sample/target",
        f"{field}.mode": f"{base},mode=0400",
        f"{field}.no_permissions": f"{base},mode=0",
        f"{field}.key": f"{base},key=sample",
        f"{field}.on_change": f"{flag} shop_{name}:/live/a,key=a,live",
        **{f"{field}.{key}": f"{base},{key}=20" for key in ("uid", "gid", "version")},
    }


def _mounts(kind: str, source: str, /, **options: str) -> dict[str, str]:
    base = f"--mount type={kind}{source},target=/data"
    return {
        f"mounts({kind}).type": base,
        f"mounts({kind}).target": f"--mount-rm /data {base},target=/sample/target",
        f"mounts({kind}).read_only": f"{base},readonly",
        **{f"mounts({kind}).{field}": f"{base},{text}" for field, text in options.items()},
    }


def _hook(field: str) -> dict[str, str]:
    flag = f"--{field.replace('_', '-')}"
    return {
        f"{field}.exec.command": f"{flag} exec:false",
        f"{field}.http_get.port": f"{flag} http:20",
        f"{field}.http_get.path": f"{flag} http:80/sample",
        f"{field}.http_get.tls": f"{flag} https:80",
    }


def _probe(field: str) -> dict[str, str]:
    flag = f"--{field.replace('_', '-')}"
    settings = {
        "initial_delay_s": "delay=20s",
        "period_s": "period=20s",
        "timeout_s": "timeout=20s",
        "grace_s": "grace=20s",
        "success_threshold": "successes=20",
        "failure_threshold": "failures=20",
    }
    return {
        **_hook(field),
        f"{field}.tcp_socket.port": f"{flag} tcp:20",
        f"{field}.grpc.port": f"{flag} grpc:20",
        f"{field}.grpc.service": f"{flag} grpc:80/sample",
        **{f"{field}.{name}": f"{flag} {text},exec:true" for name, text in settings.items()},
    }


FLAGS: dict[str, Any] = {
    "image": "--image sample:2",
    "command": "--entrypoint false",
    "args": "--args sample",
    "no_entrypoint": "--entrypoint ''",
    "no_args": "--args ''",
    "environment": "--env A=b",
    "working_dir": "--workdir /usr",
    "user": "--user 1000:1000",
    "hostname": "--hostname sample",
    "labels": "--container-label sample=value",
    **_mounts("volume", ",source=shop_data", source="source=shop_sample", no_copy="volume-nocopy"),
    **_mounts(
        "bind",
        ",source=/srv/sample",
        source="source=/srv/other",
        propagation="bind-propagation=rshared",
    ),
    **_mounts(
        "tmpfs",
        "",
        tmpfs_bytes="tmpfs-size=1m",
        tmpfs_mode="tmpfs-mode=700",
        tmpfs_options="tmpfs-opt=exec,tmpfs-opt=uid=1000",
    ),
    "data": "--mount source=shop_data,target=/data,data=shared",
    **_files("configs", "--config", "files", "shop_other_files"),
    **_files("secrets", "--secret", "keys", "shop_other_keys"),
    "environment_from.prefix": "--env-from config:shop_files,prefix=sample",
    "environment_from.optional": "--env-from config:shop_absent,optional",
    "environment_from.config.key": "--env-from config:shop_files,key=sample,variable=V",
    "environment_from.secret.key": "--env-from secret:shop_keys,key=sample,variable=V",
    "environment_from.variable": "--env-from config:shop_files,key=sample",
    "environment_from.config.name": "--env-from config:shop_other_files",
    "environment_from.secret.name": "--env-from secret:shop_other_keys",
    "health_check.test": "--health-cmd false",
    "health_check.interval_s": "--health-interval 20s",
    "health_check.timeout_s": "--health-timeout 20s",
    "health_check.retries": "--health-retries 20",
    "health_check.start_period_s": "--health-start-period 20s",
    "health_check.start_interval_s": "--health-start-interval 20s",
    "stop_signal": "--stop-signal SIGINT",
    "stop_grace_s": "--stop-grace-period 20s",
    "no_stop_grace": "--stop-grace-period 0s",
    "read_only": "--read-only",
    "init": "--init",
    "tty": "--tty",
    "cap_add": "--cap-add NET_ADMIN",
    "cap_drop": "--cap-drop ALL",
    "extra_hosts": "--host db:192.0.2.1",
    **_probe("startup_probe"),
    **_probe("readiness_probe"),
    **_probe("liveness_probe"),
    **_hook("post_start"),
    **_hook("pre_stop"),
    "pull_policy": {
        types.PULL_POLICY_ALWAYS: "--pull always",
        types.PULL_POLICY_NEVER: "--pull never",
    },
    "log_driver": "--log-driver sample",
    "log_options": "--log-opt sample=value",
    "devices": "--device /dev/fuse",
    "device_requests.count": "--gpus 20",
    "host.sysctls": "--sysctl net.core.somaxconn=512",
    "host.ulimits.name": "--ulimit-rm nofile --ulimit nproc=1:100",
    "host.ulimits.soft": "--ulimit nofile=20:100",
    "host.ulimits.hard": "--ulimit nofile=1:20",
    "host.groups": "--group 2000",
    "host.oom_score": "--oom-score-adj 20",
    "host.swap_bytes": "--memory-swap 96m",
    "host.swappiness": "--memory-swappiness 20",
    "dns.servers": "--dns 192.0.2.53",
    "dns.search": "--dns-search sample",
    "dns.options": "--dns-option ndots:2",
    "limits.nano_cpus": "--limit-cpu 0.5",
    "limits.memory_bytes": "--limit-memory 64m",
    "limits.pids": "--limit-pids 20",
    "reservations.nano_cpus": "--reserve-cpu 0.5",
    "reservations.memory_bytes": "--reserve-memory 64m",
    "reservations.disk_bytes": "--reserve-disk 64m",
    "reservations.generic": "--generic-resource sample=2",
    "restart.condition": {
        types.RESTART_CONDITION_ON_FAILURE: "--restart-condition on-failure",
        types.RESTART_CONDITION_NONE: "--restart-condition none",
    },
    "restart.delay_s": "--restart-delay 20s",
    "restart.max_attempts": "--restart-max-attempts 20",
    "restart.window_s": "--restart-window 20s",
    "container_restart": {
        specs.CONTAINER_RESTART_ALWAYS: "--container-restart always",
        specs.CONTAINER_RESTART_ON_FAILURE: "--container-restart on-failure",
        specs.CONTAINER_RESTART_NEVER: "--container-restart never",
    },
    "placement.constraints": "--constraint node.labels.disk==ssd",
    "placement.spread": "--placement-pref spread=node.labels.zone",
    "placement.max_replicas_per_node": "--replicas-max-per-node 20",
    "placement.tolerations.key": "--toleration-rm dedicated --toleration sample=",
    "placement.tolerations.operator": "--toleration dedicated",
    "placement.tolerations.value": "--toleration dedicated=sample",
    "placement.tolerations.effect": {
        number: f"--toleration-rm dedicated --toleration dedicated=:{name}"
        for number, name in (
            (types.TAINT_EFFECT_NO_SCHEDULE, "no-schedule"),
            (types.TAINT_EFFECT_PREFER_NO_SCHEDULE, "prefer-no-schedule"),
            (types.TAINT_EFFECT_NO_EXECUTE, "no-execute"),
        )
    },
    "networks.network": "--network-rm shop_default --network shop_sample",
    "networks.aliases": "--network shop_default:sample",
    "networks.address": "--network name=shop_default,ip=10.1.0.9",
    "priority": "--priority 20",
}
"""An enum has the flags for each of its values."""
