"""Runs `docker-compose config`, and reduces its output and our specs to comparable values.

SWARMPY_TEST_DOCKER_COMPOSE is the path of the program. It needs no engine.
"""

import json
import os
import posixpath
import re
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import astuple
from pathlib import Path
from typing import Any

from swarmpy.core.container.devices import parse_device
from swarmpy.pb import types_pb2
from swarmpy.pb.specs_pb2 import DependencyCondition, ServiceSpec

PROGRAM = os.environ.get("SWARMPY_TEST_DOCKER_COMPOSE", "")
STACK = "shop"
_UNITS_S = {"h": 3600, "m": 60, "s": 1, "ms": 1e-3, "µs": 1e-6, "ns": 1e-9}
_HEALTH_DURATIONS = ("interval", "timeout", "start_period", "start_interval")
SCTP_WARNING = "is not published: SCTP does not work on a loopback address"
"""Stands for the ports that the loader drops with this warning."""
_LOOPBACK = {"127.0.0.1", "::1"}


class ReferenceRefusedError(Exception):
    """The reference rejects the files. The argument is its error output."""


def run_reference(files: Sequence[Path], environment: Mapping[str, str]) -> dict[str, Any]:
    """Return the project as the reference resolves it. Raises ReferenceRefusedError."""
    flags = [word for file in files for word in ("-f", str(file))]
    result = subprocess.run(
        [PROGRAM, "-p", STACK, *flags, "config", "--format", "json"],
        env={"HOME": str(Path.home()), **environment},
        capture_output=True,
        check=False,
        timeout=120,
    )
    if result.returncode:
        lines = result.stderr.decode(errors="replace").splitlines()
        raise ReferenceRefusedError("\n".join(line for line in lines if "level=warn" not in line))
    project: dict[str, Any] = json.loads(result.stdout.replace(b"$$", b"$"))
    return project


def _seconds(duration: str) -> float:
    parts = re.findall(r"([0-9.]+)([a-zµ]+)", duration)
    return round(sum(float(number) * _UNITS_S[unit] for number, unit in parts), 9)


def _reference_ports(service: Mapping[str, Any]) -> set[object]:
    ports: set[object] = set()
    for port in service.get("ports", ()):
        address = port.get("host_ip", "")
        protocol, mode = port["protocol"].lower(), port["mode"].lower()
        first, _, last = port.get("published", "0").partition("-")
        for published in range(int(first), int(last or first) + 1):
            if address in _LOOPBACK and protocol == "sctp":
                ports.add(SCTP_WARNING)
            elif address in _LOOPBACK:
                ports.add((address, published, port["target"], protocol, "host"))
            else:
                host = "" if address in {"0.0.0.0", "::"} else address
                ports.add(
                    (host, published, port["target"], protocol, mode.replace("ingress", "mesh"))
                )
    return ports


def _reference_mounts(service: Mapping[str, Any], project: Mapping[str, Any]) -> dict[str, Any]:
    mounts = {}
    for mount in service.get("volumes", ()):
        source, tmpfs = mount.get("source", ""), mount.get("tmpfs", {})
        if source:
            is_bind = mount["type"] == "bind"
            source = posixpath.normpath(source) if is_bind else project["volumes"][source]["name"]
        mounts[posixpath.normpath(mount["target"])] = (
            mount["type"],
            source,
            mount.get("read_only", False),
            mount.get("bind", {}).get("propagation", ""),
            mount.get("volume", {}).get("nocopy", False),
            int(tmpfs.get("size", 0)),
            tmpfs.get("mode", 0),
        )
    for text in service.get("tmpfs", ()):
        target, _, rest = text.partition(":")
        options = dict(option.partition("=")[::2] for option in rest.split(","))
        size, mode = int(options.get("size", 0)), int(options.get("mode", "0"), 8)
        mounts[posixpath.normpath(target)] = ("tmpfs", "", "ro" in options, "", False, size, mode)
    return mounts


def reference_values(name: str, project: Mapping[str, Any]) -> dict[str, Any]:
    """Return the compared values of one service in the reference's output."""
    service = project["services"][name]
    deploy, health = service.get("deploy", {}), service.get("healthcheck", {})
    limits = deploy.get("resources", {}).get("limits", {})
    grace = service.get("stop_grace_period")
    ulimits = service.get("ulimits", {})
    return {
        "image": service.get("image", f"{STACK}-{name}".lower()),
        "entrypoint": service["entrypoint"],
        "command": service["command"],
        "environment": {k: v for k, v in service.get("environment", {}).items() if v is not None},
        "labels": service.get("labels", {}),
        "sysctls": service.get("sysctls", {}),
        "text": [service.get(key, "") for key in ("user", "working_dir", "hostname")],
        "flags": [service.get(key, False) for key in ("read_only", "tty", "privileged")],
        "ports": _reference_ports(service),
        "mounts": _reference_mounts(service, project),
        "files": {
            posixpath.join(root, file.get("target", file["source"])): (
                project[kind][file["source"]]["name"],
                int(file["mode"], 8) if "mode" in file else None,
            )
            for kind, root in (("configs", "/"), ("secrets", "/run/secrets"))
            for file in service.get(kind, ())
        },
        "devices": [tuple(device.values()) for device in service.get("devices", ())],
        "cap_add": {cap.upper() for cap in service.get("cap_add", ())},
        "cap_drop": {cap.upper() for cap in service.get("cap_drop", ())},
        "dns": service.get("dns", []),
        "extra_hosts": {host.replace("=", ":", 1) for host in service.get("extra_hosts", ())},
        "grace": None if grace is None else _seconds(grace),
        "health_test": ["NONE"] if health.get("disable") else health.get("test", []),
        "health_times": [_seconds(health.get(key, "")) for key in _HEALTH_DURATIONS],
        "health_retries": health.get("retries", 0),
        "shm": int(service.get("shm_size", 0)),
        "memory": max(0, int(service.get("mem_limit") or limits.get("memory", 0))),
        "cpus": round(float(service.get("cpus") or limits.get("cpus", 0)), 4),
        "ulimits": {
            key: (limit, limit) if isinstance(limit, int) else (limit["soft"], limit["hard"])
            for key, limit in ulimits.items()
        },
        "logging": [
            service.get("logging", {}).get("driver", ""),
            service.get("logging", {}).get("options", {}),
        ],
        "replicas": None
        if deploy.get("mode", "replicated") != "replicated"
        else deploy.get("replicas", service.get("scale", 1)),
        "constraints": deploy.get("placement", {}).get("constraints", []),
        "depends_on": {
            f"{STACK}_{other}": entry["condition"].split("_")[1]
            for other, entry in service.get("depends_on", {}).items()
        },
        "networks": {
            project["networks"][network]["name"] for network in service.get("networks", ())
        },
    }


def _enum_name(enum: Any, number: int) -> str:
    return str(enum.Name(number)).rpartition("_")[2].lower()


def loaded_values(spec: ServiceSpec, warnings: Sequence[str]) -> dict[str, Any]:
    """Return the same values as `reference_values` for one of our services."""
    container, task = spec.task.containers[0], spec.task
    health, host = container.health_check, container.host
    has_grace = container.stop_grace_s or container.no_stop_grace
    return {
        "image": container.image,
        "entrypoint": list(container.command) or ([] if container.no_entrypoint else None),
        "command": list(container.args) or ([] if container.no_args else None),
        "environment": dict(container.environment),
        "labels": dict(container.labels),
        "sysctls": dict(host.sysctls),
        "text": [container.user, container.working_dir, container.hostname],
        "flags": [container.read_only, container.tty, host.privileged],
        "ports": {
            (
                port.address,
                port.published,
                port.target,
                _enum_name(types_pb2.Protocol, port.protocol),
                _enum_name(types_pb2.PublishMode, port.mode),
            )
            for port in (*spec.endpoint.ports, *spec.endpoint.loopback_ports)
        }
        | {SCTP_WARNING for text in warnings if SCTP_WARNING in text},
        "mounts": {
            posixpath.normpath(mount.target): (
                _enum_name(types_pb2.MountType, mount.type),
                mount.source,
                mount.read_only,
                mount.propagation,
                mount.no_copy,
                mount.tmpfs_bytes,
                mount.tmpfs_mode,
            )
            for mount in container.mounts
        },
        "files": {
            file.target: (file.name, file.mode or (0 if file.no_permissions else None))
            for file in (*container.configs, *container.secrets)
        },
        "devices": [astuple(parse_device(text)) for text in container.devices],
        "cap_add": set(container.cap_add),
        "cap_drop": set(container.cap_drop),
        "dns": list(container.dns.servers),
        "extra_hosts": set(container.extra_hosts),
        "grace": round(container.stop_grace_s, 9) if has_grace else None,
        "health_test": list(health.test),
        "health_times": [round(getattr(health, f"{key}_s"), 9) for key in _HEALTH_DURATIONS],
        "health_retries": health.retries,
        "shm": host.shm_bytes,
        "memory": task.limits.memory_bytes,
        "cpus": round(task.limits.nano_cpus / 1e9, 4),
        "ulimits": {limit.name: (limit.soft, limit.hard) for limit in host.ulimits},
        "logging": [container.log_driver, dict(container.log_options)],
        "replicas": spec.replicated.replicas if spec.HasField("replicated") else None,
        "constraints": list(task.placement.constraints),
        "depends_on": {
            entry.service: _enum_name(DependencyCondition, entry.condition)
            for entry in spec.depends_on
        },
        "networks": {attachment.network for attachment in task.networks} - {f"{STACK}_host"},
    }


def differences(expected: Mapping[str, Any], found: Mapping[str, Any]) -> dict[str, Any]:
    """Return key -> (the reference's value, ours) for each value that differs."""
    return {key: (value, found[key]) for key, value in expected.items() if value != found[key]}
