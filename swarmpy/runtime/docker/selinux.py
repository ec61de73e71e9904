"""Asks an engine that confines containers with SELinux to label their bind mounts.

The engine labels only volumes and the entries of `Binds` that have the option z or Z.
Source: https://docs.docker.com/engine/storage/bind-mounts/
"""

import zlib
from pathlib import Path

from swarmpy.core.model.binds import bind_mounts, stack_of
from swarmpy.pb.objects_pb2 import Task
from swarmpy.runtime.docker.config import Json

ENGINE_OPTION = "name=selinux"


def label_mounts(host: Json, task: Task, files: Path) -> None:
    """Change a HostConfig. Paths below `files` and a stack's own directories need no option."""
    wanted = {mount.source: mount.selinux for mount in bind_mounts(task.spec) if mount.selinux}

    def label_of(source: str) -> str:
        is_ours = stack_of(source) or Path(source).is_relative_to(files)
        return wanted.get(source, "z" if is_ours else "")

    host["Binds"] = [
        f"{one},{label_of(one.partition(':')[0])}".rstrip(",") for one in host["Binds"]
    ]
    for mount in [one for one in host["Mounts"] if one["Type"] == "bind"]:
        source, target = mount["Source"], mount["Target"]
        # For an entry of `Binds`, the engine would create a missing source.
        if label_of(source) and ":" not in source + target and Path(source).exists():
            propagation = mount.get("BindOptions", {}).get("Propagation")
            options = ("ro" if mount.get("ReadOnly") else "rw", propagation, label_of(source))
            host["Binds"].append(f"{source}:{target}:{','.join(filter(None, options))}")
            host["Mounts"].remove(mount)
    security = host.get("SecurityOpt", [])
    is_unconfined = host.get("Privileged") or "host" in {host.get("PidMode"), host.get("IpcMode")}
    has_label = is_unconfined or any(option.startswith("label") for option in security)
    if "Z" in wanted.values() and not has_label:
        # With the engine's random level, a new task would lock out the one that still serves.
        digest = zlib.crc32((task.stack_name or task.service_name).encode())
        level = f"s0:c{digest % 512},c{512 + digest // 512 % 512}"
        host["SecurityOpt"] = [*security, f"label=level:{level}"]
