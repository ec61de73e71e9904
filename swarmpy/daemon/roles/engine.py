"""Selects a node's container runtime."""

from __future__ import annotations

from swarmpy.daemon.settings import Settings
from swarmpy.interfaces import Clock, NameServer
from swarmpy.runtime.docker.client import engine_version
from swarmpy.runtime.docker.runtime import DockerRuntime
from swarmpy.runtime.process.runtime import ProcessRuntime


def check_engine(settings: Settings) -> None:
    """Raise EngineUnavailable if this node needs a Docker Engine and none is reachable."""
    if settings.runtime != "process":
        engine_version(settings.docker_host)


def create_runtime(
    settings: Settings, node_id: str, clock: Clock, dns_server: NameServer | None = None
) -> DockerRuntime | ProcessRuntime:
    """Return the configured runtime. The Docker Engine does not have to be running yet."""
    directory = settings.state_dir / "runtime"
    address = settings.advertise_address
    if settings.runtime == "process":
        return ProcessRuntime(node_id, address, directory, clock)
    return DockerRuntime(node_id, address, settings.docker_host, directory, clock, dns_server)
