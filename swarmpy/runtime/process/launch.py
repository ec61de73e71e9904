"""Turns a task into the process to launch: arguments, environment, ports, user, limits."""

import os
import pwd
import shutil
import socket
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from swarmpy.core.model.requests import limits_of
from swarmpy.errors import TaskRefused
from swarmpy.interfaces.runtime import ExecOptions
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import (
    PROTOCOL_SCTP,
    PROTOCOL_UDP,
    PUBLISH_MODE_HOST,
    PortBinding,
    PortConfig,
)
from swarmpy.runtime.process import cgroup
from swarmpy.runtime.process.task_directory import Launch, TaskDirectory

INHERITED = ("PATH", "LANG", "LC_ALL", "TZ", "HOME", "VIRTUAL_ENV")
"""The variables that a task inherits from the daemon's environment."""


def listen_address(task: Task, node_address: str) -> str:
    """Return the address on which a task should listen: loopback if all of its ports are."""
    return "127.0.0.1" if task.loopback_ports and not task.ports else node_address


def choose_ports(task: Task, address: str) -> list[PortBinding]:
    """Choose a free port on `address` for each target port. Host-mode ports keep their number.

    The bindings for loopback ports come last, and only they have their `address` set.

    Raises:
        TaskRefused: a host-mode port cannot be bound, or the kernel does not support SCTP.
    """
    sockets: list[socket.socket] = []
    bindings: list[PortBinding] = []
    targets = dict.fromkeys((one.port.protocol, one.port.target) for one in task.loopback_ports)
    shared = {(port.protocol, port.target) for port in task.ports}
    unshared = [PortConfig(protocol=key[0], target=key[1]) for key in targets if key not in shared]
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        for port in (*task.ports, *unshared):
            probe = _socket(family, port)
            sockets.append(probe)  # kept open until all are chosen, so that they are distinct
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # ignore TIME_WAIT
            number = port.published if port.mode == PUBLISH_MODE_HOST else 0
            try:
                probe.bind((address, number))
            except OSError as error:
                raise TaskRefused(
                    f"cannot bind port {number} on {address}: {error.strerror}",
                    remedy="publish another port, or stop the process that uses this one",
                ) from error
            bindings.append(
                PortBinding(
                    protocol=port.protocol, target=port.target, host_port=probe.getsockname()[1]
                )
            )
    finally:
        for probe in sockets:
            probe.close()
    chosen = {(one.protocol, one.target): one.host_port for one in bindings}
    return bindings[: len(task.ports)] + [
        PortBinding(protocol=key[0], target=key[1], host_port=chosen[key], address=address)
        for key in targets
    ]


def _socket(family: socket.AddressFamily, port: PortConfig) -> socket.socket:
    """Return a socket for the port's protocol."""
    if port.protocol == PROTOCOL_UDP:
        return socket.socket(family, socket.SOCK_DGRAM)
    if port.protocol != PROTOCOL_SCTP:
        return socket.socket(family, socket.SOCK_STREAM)
    try:
        return socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_SCTP)
    except OSError as error:
        raise TaskRefused(
            f"port {port.target}/sctp: the kernel does not support SCTP",
            remedy="run `modprobe sctp` on that host",
        ) from error


def launch_of(
    task: Task, directory: TaskDirectory, ports: Sequence[PortBinding], address: str, files: Path
) -> Launch:
    """Return the launch parameters for the task's supervisor.

    Raises:
        TaskRefused: the task has no command, or its program, user or directory does not exist.
    """
    spec = task.spec.containers[0]
    argv = [*spec.command, *spec.args]
    if not argv:
        raise TaskRefused(
            "the process runtime needs a command",
            remedy="set entrypoint or command; the image is not used",
        )
    environment = {
        **{name: os.environ[name] for name in INHERITED if name in os.environ},
        "HOSTNAME": spec.hostname
        or (task.name and task.hostname)
        or f"{task.service_name}.{task.slot or task.node_id}",
        "SWARMPY_ADDRESS": address,
        "SWARMPY_FILES": str(files),
        **_port_variables(ports),
        **task.environment,
        **spec.environment,
    }
    program = shutil.which(argv[0], path=environment.get("PATH"))
    if program is None:
        raise TaskRefused(
            f"program {argv[0]!r} not found on this node",
            remedy="install it, or give its full path",
        )
    uid, gid = _user(spec.user)
    limits = limits_of(task.spec, spec)
    groups = cgroup.create(directory.path.name, limits)
    return Launch(
        argv=[program, *argv[1:]],
        environment=environment,
        working_dir=_working_directory(spec.working_dir, str(directory.work)),
        uid=uid,
        gid=gid,
        cgroups=[str(group / "cgroup.procs") for group in groups],
        address_space_bytes=0 if groups else limits.memory_bytes,
    )


def with_options(launch: Launch, options: ExecOptions) -> Launch:
    """Return the parameters for a client's command in a task that was started with `launch`.

    Raises:
        TaskRefused: the options name a user, or a directory that does not exist.
    """
    if options.user:  # the right to exec in one task would give every account of the host
        raise TaskRefused("the process runtime cannot run a command as another user")
    return replace(
        launch,
        environment={**launch.environment, **options.environment},
        working_dir=_working_directory(options.working_dir, launch.working_dir),
    )


def _port_variables(ports: Sequence[PortBinding]) -> dict[str, str]:
    """Return PORT for the first port, and PORT_<target> for each."""
    variables = {f"PORT_{port.target}": str(port.host_port) for port in ports}
    if ports:
        variables["PORT"] = str(ports[0].host_port)
    return variables


def _working_directory(wanted: str, default: str) -> str:
    if not wanted:
        return default
    if not Path(wanted).is_dir():
        raise TaskRefused(f"working directory {wanted!r} does not exist on this node")
    return wanted


def _user(text: str) -> tuple[int | None, int | None]:
    """Parse "name", "uid" or "uid:gid" to (uid, gid). (None, None) means the daemon's user."""
    if not text:
        return None, None
    name, _, group = text.partition(":")
    try:
        entry = pwd.getpwuid(int(name)) if name.isdecimal() else pwd.getpwnam(name)
        uid, gid = entry.pw_uid, entry.pw_gid
    except KeyError:
        if not name.isdecimal():
            raise TaskRefused(f"user {name!r} does not exist on this node") from None
        uid = gid = int(name)
    if group and not group.isdecimal():
        raise TaskRefused(f"user {text!r}: expected NAME, UID or UID:GID")
    return uid, int(group) if group else gid
