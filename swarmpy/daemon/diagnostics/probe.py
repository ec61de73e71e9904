"""Tries what tasks need in two temporary containers, for `swarmpy doctor`. Needs root; blocks.

They run the pods' generated image and the host's shell, so no registry is needed. The daemon takes
their bridge for a swarm network's, and gives it the same filtering and firewall rules.
"""

import errno
import os
import socket
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, Final

from swarmpy.core.model.binds import PROJECTS_DIRECTORY
from swarmpy.core.model.pod import PAUSE_IMAGE
from swarmpy.core.network.overlay import default_gateway
from swarmpy.dataplane.dns.round_trip import round_trip_error
from swarmpy.dataplane.nftables import policies
from swarmpy.dataplane.nftables.libnftables import Libnftables
from swarmpy.errors import Unavailable
from swarmpy.pb.dispatcher_pb2 import Guard
from swarmpy.pb.objects_pb2 import Task
from swarmpy.runtime.docker.client import ENGINE_ERRORS, Engine
from swarmpy.runtime.docker.config import Json
from swarmpy.runtime.docker.containers import remove
from swarmpy.runtime.docker.images.local import ensure_pause_image
from swarmpy.runtime.docker.namespaces import run_in_namespace
from swarmpy.runtime.docker.networks import ENGINE_DNS
from swarmpy.runtime.docker.selinux import ENGINE_OPTION, label_mounts
from swarmpy.runtime.id_mapping import engine_mapping
from swarmpy.runtime.storage.host_paths import opened
from swarmpy.runtime.task_files import SHARED_MEMORY
from swarmpy.system import linux

NAME, PEER = "swarmpy_probe", "swarmpy_probe_peer"
SUBNET: Final = "192.0.2.248/29"
"""Reserved for documentation (RFC 5737), so it hides no real host."""
GATEWAY: Final = default_gateway(SUBNET)
SHELL_DIRECTORIES: Final = ("/bin", "/lib", "/lib64", "/usr", "/nix")
TIMEOUT_S, DENIED_S = 5.0, 0.5
SECRET, PROJECT = "read a secret", "write a project directory"
DNS, POLICY = "resolve a name", "be blocked by a deny rule"
REMEDIES: Final = {
    SECRET: f"the engine must see the host's {SHARED_MEMORY}; check for SELinux denials",
    PROJECT: f"the engine must be able to write to {PROJECTS_DIRECTORY}; check for SELinux denials",
    DNS: "let containers reach port 53 of their gateway: docs/operations/ports.md#firewall-rules",
    POLICY: "policies are not reliable on this node; check its firewall and the daemon's log",
}


def probe(engine_host: str, *, has_policies: bool) -> Iterator[tuple[str, str]]:
    """Yield each check with its error, or "". Raises SwarmPyError if the probe cannot run."""
    try:
        with linux.claim("probe"), closing(Engine(engine_host)) as engine, ExitStack() as stack:
            files, project = (
                Path(stack.enter_context(_directory(Path(parent))))
                for parent in (SHARED_MEMORY, PROJECTS_DIRECTORY)
            )
            client = engine.client()
            _clean_up(client)  # after an interrupted probe
            stack.callback(_clean_up, client)
            ensure_pause_image(client)
            pool: Any = {"Config": [{"Subnet": SUBNET, "Gateway": GATEWAY}]}
            client.create_network(NAME, ipam=pool)
            own = _start(client, NAME, _mounts(client.info(), files, project))
            yield SECRET, _shell(client, 'read -r text </run/secrets/probe && [ "$text" = probe ]')
            error = _shell(client, "echo >/project/file")
            yield PROJECT, "" if (project / "file").exists() else error or "the host has no file"
            with _socket(own, socket.SOCK_DGRAM, TIMEOUT_S) as sock:
                yield DNS, round_trip_error(sock, ENGINE_DNS, GATEWAY)
            if has_policies:
                peer = _start(client, PEER, {})["NetworkSettings"]["Networks"][NAME]
                yield POLICY, _deny(own, peer["IPAddress"])
    except ENGINE_ERRORS as failure:
        raise Unavailable(str(getattr(failure, "explanation", failure))) from failure


def _directory(parent: Path) -> tempfile.TemporaryDirectory[str]:
    with opened(parent, create=True):
        return tempfile.TemporaryDirectory(prefix=f".{NAME}", dir=parent)


def _clean_up(client: Any) -> None:
    for name in (NAME, PEER):
        remove(client, name)
    if any(one["Name"] == NAME for one in client.networks(names=[NAME])):
        client.remove_network(NAME)


def _mounts(info: Json, files: Path, project: Path) -> Json:
    (files / "secret").write_text("probe\n")
    (files / "secret").chmod(0o444)
    os.chown(project, engine_mapping(info).host_uid(0), -1)
    sources = {path: Path(path) for path in SHELL_DIRECTORIES if Path(path).exists()}
    sources |= {"/run/secrets/probe": files / "secret", "/project": project}
    mounts = [
        {"Type": "bind", "Source": str(source), "Target": target, "ReadOnly": source != project}
        for target, source in sources.items()
    ]
    host = {"Binds": [], "Mounts": mounts}
    if ENGINE_OPTION in (info.get("SecurityOptions") or ()):
        label_mounts(host, Task(), files)
    return host


def _start(client: Any, name: str, mounts: Json) -> Json:
    host = {"NetworkMode": NAME, "Dns": [GATEWAY], "CapDrop": ["ALL"], **mounts}
    client.create_container_from_config({"Image": PAUSE_IMAGE, "HostConfig": host}, name)
    client.start(name)
    return dict(client.inspect_container(name))


def _shell(client: Any, script: str) -> str:
    created = client.exec_create(NAME, ["/bin/sh", "-c", script])
    output = client.exec_start(created).decode(errors="replace").strip()
    code = client.exec_inspect(created)["ExitCode"]
    return (output or f"exit code {code}") if code else ""


def _socket(container: Json, kind: socket.SocketKind, timeout_s: float) -> socket.socket:
    found: list[socket.socket] = []
    run_in_namespace(container, "net", lambda: found.append(socket.socket(type=kind)))
    found[0].settimeout(timeout_s)
    return found[0]


def _deny(container: Json, peer: str) -> str:
    def is_reached(timeout_s: float) -> bool:
        with _socket(container, socket.SOCK_STREAM, timeout_s) as sock:
            return sock.connect_ex((peer, 9)) == errno.ECONNREFUSED

    def write(*guards: Guard) -> None:
        nft.run(policies.policy_commands(guards).replace(policies.TABLE, f"inet {NAME}"))

    nft = Libnftables()
    try:
        write(Guard(addresses=[peer], limits_ingress=True))
        if is_reached(DENIED_S):
            return "it reached the other container"
    finally:
        write()
    return (
        "" if is_reached(TIMEOUT_S) else "it cannot reach another container even without the rule"
    )
