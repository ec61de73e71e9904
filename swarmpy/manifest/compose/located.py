"""Finds where in the file something stands that the swarm would refuse."""

from __future__ import annotations

import re
from collections.abc import Mapping

from swarmpy.core.validation.stack import faults_of_stack
from swarmpy.manifest.compose.context import Context
from swarmpy.manifest.reader import Reader
from swarmpy.pb.specs_pb2 import StackSpec

KEYS = {
    "args": "command",
    "block_io": "blkio_config",
    "command": "entrypoint",
    "cpus": "cpuset",
    "device_requests": "gpus",
    "device_rules": "device_cgroup_rules",
    "endpoint": "ports",
    "health_check": "healthcheck",
    "limits": "deploy",
    "mounts": "volumes",
    "oom_score": "oom_score_adj",
    "placement": "deploy",
    "post_start": "post_start",
    "reservations": "deploy",
    "restart": "deploy",
    "rollback": "deploy",
    "security_options": "security_opt",
    "shm_bytes": "shm_size",
    "stop_grace_s": "stop_grace_period",
    "swap_bytes": "memswap_limit",
    "swappiness": "mem_swappiness",
    "update": "deploy",
}
"""Field of a spec -> the key that says it, where that is called otherwise."""
_LINE = re.compile(r"(\w+)\[(.+?)\]((?:\.[\w.\[\]]+)?): (.*)")


def check_spec(spec: StackSpec, file: Reader, context: Context) -> None:
    """Record what the swarm would refuse of a stack, where the file says it."""
    askers = {("cron_jobs", one.name): one.name for one in spec.cron_jobs}
    askers |= {("routes", one.name): one.backends[0].service for one in spec.routes if one.backends}
    for line in faults_of_stack(spec).lines:
        _record(line, file, context, askers)


def _record(
    line: str, file: Reader, context: Context, askers: Mapping[tuple[str, str], str]
) -> None:
    """`askers` name the service for what has no section of its own."""
    match = _LINE.fullmatch(line)
    kind, name, fields, what = match.groups() if match else ("", "", "", line)
    what = what.replace("; ", ", ")
    if kind == "routes":
        fields, what = "", f"route {name}: {fields.lstrip('.')} {what}"
    if (kind, name) in askers:
        kind, name = "services", askers[kind, name]
    section = file.section(kind) if file.has(kind) else None
    name = name.removeprefix(f"{context.stack}_")
    if section is None or name not in section.names():
        context.problems.add(file.place, kind or "top level", what)
        return
    key = ""
    place, path = section.place_of(name), section.path_of(name)
    one = section.section(name)
    for field in re.findall(r"[a-z_]+", fields) if one else ():
        key = KEYS.get(field, field)
        if one and key in one.names():
            place, path = one.place_of(key), one.path_of(key)
            break
    else:
        key = ""
    if fields and key in {"", "deploy"}:  # which say too little by themselves
        what = f"{fields.lstrip('.')} {what}"
    context.problems.add(place, path, what)
