"""Gives tasks that mount the engine's socket the node's Docker API socket instead.

A bind mount refers to an inode, and a restarted daemon has to create a new one. So the daemon
replaces the mount in each running container.
"""

import contextlib
import os
from functools import partial
from pathlib import Path

import structlog
from docker import APIClient
from docker.errors import NotFound

from swarmpy.core.container.docker_socket import ENGINE, SOCKET_LABEL, is_engine_socket
from swarmpy.runtime.docker.config import NODE_LABEL, SERVICE_LABEL, Json
from swarmpy.runtime.docker.namespaces import run_in_namespace
from swarmpy.system.linux import attach_mount, detached_mount, unmount

log = structlog.get_logger()


def use_node_socket(body: Json, socket: Path) -> None:
    """Change the mounts of a create request, unless the container has opted out."""
    if body["Labels"].get(SOCKET_LABEL) == ENGINE:
        return
    host = body["HostConfig"]
    for bind in list(host["Binds"]):  # with these, the engine would create a missing source
        source, _, rest = bind.partition(":")
        if is_engine_socket(source):
            target, _, options = rest.rpartition(":")
            mount = {"Type": "bind", "Source": source, "Target": target}
            host["Mounts"].append(mount | {"ReadOnly": options.startswith("ro")})
            host["Binds"].remove(bind)
    for mount in host["Mounts"]:
        if mount["Type"] == "bind" and is_engine_socket(mount["Source"]):
            mount["Source"] = str(socket)


def remount_socket(client: APIClient, node_id: str, socket: Path) -> None:
    """Mount the current socket in the node's running containers that have an earlier one."""
    for container in client.containers(filters={"label": f"{NODE_LABEL}={node_id}"}):
        for mount in container["Mounts"] or ():
            if mount.get("Source") != str(socket):
                continue
            try:
                with contextlib.suppress(NotFound):
                    _remount(client.inspect_container(container["Id"]), mount, socket)
            except OSError as error:
                service = container["Labels"].get(SERVICE_LABEL, "")
                log.warning(
                    "docker_socket_not_remounted",
                    container=container["Id"][:12],
                    error=str(error),
                    remedy=f"swarmpy service update --force {service}",
                )


def _remount(inspected: Json, mount: Json, socket: Path) -> None:
    if inspected["State"]["Running"]:
        with detached_mount(socket) as new:
            replace = partial(_replace, new, Path(mount["Destination"]), read_only=not mount["RW"])
            run_in_namespace(inspected, "mnt", replace)


def _replace(new: int, target: Path, *, read_only: bool) -> None:
    if os.path.samestat(os.fstat(new), target.stat()):
        return
    if target.is_socket():  # otherwise an earlier attempt was interrupted after this step
        unmount(target)
    attach_mount(new, target, read_only=read_only)
