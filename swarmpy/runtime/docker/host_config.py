"""What a container shares with its node, or is allowed or denied there. Pure.

Source: https://docs.docker.com/reference/api/engine/version/v1.41/#tag/Container
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from swarmpy.pb.specs_pb2 import BlockIo, ContainerSpec, DeviceRate, HostOptions


def host_settings(spec: ContainerSpec) -> dict[str, Any]:
    """Return this part of HostConfig; nothing where the spec asks for nothing."""
    host = spec.host
    settings: dict[str, Any] = {
        "Privileged": host.privileged,
        "SecurityOpt": list(host.security_options),
        "Sysctls": dict(host.sysctls),
        "Ulimits": [{"Name": one.name, "Soft": one.soft, "Hard": one.hard} for one in host.ulimits],
        "GroupAdd": list(host.groups),
        "IpcMode": host.ipc,
        "PidMode": host.pid,
        "UTSMode": host.uts,
        "UsernsMode": host.user_namespace,
        "CgroupnsMode": host.cgroup,
        "CgroupParent": host.cgroup_parent,
        "Runtime": host.runtime,
        "ShmSize": host.shm_bytes,
        "OomScoreAdj": host.oom_score,
        "OomKillDisable": host.no_oom_kill,
        "StorageOpt": dict(host.storage_options),
        "DeviceCgroupRules": list(host.device_rules),
        "Annotations": dict(host.annotations),
        "Dns": list(spec.dns.servers),
        "DnsSearch": list(spec.dns.search),
        "DnsOptions": list(spec.dns.options),
        **_shares(host),
        **_block_io(host.block_io),
    }
    return {key: value for key, value in settings.items() if value} | _swappiness(host)


def _shares(host: HostOptions) -> dict[str, Any]:
    return {
        "CpuShares": host.cpu_shares,
        "CpusetCpus": host.cpus,
        "CpuRealtimeRuntime": host.realtime_us,
        "CpuRealtimePeriod": host.realtime_period_us,
        "MemorySwap": host.swap_bytes,
    }


def _swappiness(host: HostOptions) -> dict[str, int]:
    """Return it apart: 0 means something."""
    return {"MemorySwappiness": host.swappiness} if host.HasField("swappiness") else {}


def _block_io(block_io: BlockIo) -> dict[str, Any]:
    return {
        "BlkioWeight": block_io.weight,
        "BlkioWeightDevice": _rates(block_io.weights, "Weight"),
        "BlkioDeviceReadBps": _rates(block_io.read_bytes, "Rate"),
        "BlkioDeviceWriteBps": _rates(block_io.write_bytes, "Rate"),
        "BlkioDeviceReadIOps": _rates(block_io.read_operations, "Rate"),
        "BlkioDeviceWriteIOps": _rates(block_io.write_operations, "Rate"),
    }


def _rates(rates: Iterable[DeviceRate], key: str) -> list[dict[str, Any]]:
    return [{"Path": one.path, key: one.rate} for one in rates]
