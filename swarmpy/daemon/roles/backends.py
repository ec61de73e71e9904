"""Selects and creates a node's container runtime, overlay backend and traffic process.

They are imported on demand, because the CLI also uses this module and needs none of them.
"""

import ipaddress
import os
import sys
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING

import swarmpy
from swarmpy.agent.logs.directory import LogDirectory
from swarmpy.agent.logs.retainer import LogRetainer, spare_bytes
from swarmpy.agent.network.listeners import NodeListeners
from swarmpy.core.network.reserved_ports import TRANSFERS
from swarmpy.daemon.settings import Settings
from swarmpy.dataplane.fence import support
from swarmpy.interfaces import Clock, Disk, NameServer, Overlay
from swarmpy.interfaces.backups import BackupEngine, BackupEngineFactory
from swarmpy.rpc.address import join_address
from swarmpy.rpc.transfer_port import TransferPort
from swarmpy.security.node_identity import NodeIdentity

if TYPE_CHECKING:
    from swarmpy.agent.pressure_watch import MemoryReader
    from swarmpy.interfaces.fence import Fence
    from swarmpy.interfaces.transfer import TransferHandler
    from swarmpy.manager.git.interface import GitBackend
    from swarmpy.runtime.docker.runtime import DockerRuntime
    from swarmpy.runtime.process.runtime import ProcessRuntime
    from swarmpy.traffic.protocol import Hello


def check_engine(settings: Settings) -> None:
    """Raise EngineUnavailable if this node needs a Docker Engine and none is reachable."""
    if settings.runtime != "process":
        from swarmpy.runtime.docker.client import engine_version  # noqa: PLC0415

        engine_version(settings.engine_host)


def create_log_retainer(
    settings: Settings, runtime: DockerRuntime | ProcessRuntime, disk: Disk, clock: Clock
) -> LogRetainer:
    """Return the node's retained logs, which the runtime then notifies before each removal."""
    spare = partial(spare_bytes, settings.state_dir, settings.disk_threshold())
    directory = LogDirectory(settings.state_dir / "retained-logs", disk, spare)
    retainer = LogRetainer(directory, runtime, clock)
    runtime.before_remove = retainer.retain_urgently
    runtime.before_remove_run = retainer.retain_earlier_run
    return retainer


def create_runtime(
    settings: Settings, node_id: str, clock: Clock, dns_server: NameServer | None = None
) -> DockerRuntime | ProcessRuntime:
    """Return the configured runtime. The Docker Engine does not have to be running yet."""
    directory = settings.state_dir / "runtime"
    address = settings.bind_address
    if settings.runtime == "process":
        from swarmpy.runtime.process.runtime import ProcessRuntime  # noqa: PLC0415

        return ProcessRuntime(node_id, address, directory, clock)
    from swarmpy.runtime.docker.runtime import DockerRuntime  # noqa: PLC0415

    runtime = DockerRuntime(node_id, address, settings.engine_host, directory, clock, dns_server)
    runtime.min_free_disk = settings.disk_threshold()
    return runtime


def backup_engine_factory(settings: Settings, clock: Clock) -> BackupEngineFactory:
    """Return a function that imports and creates the backup engine on first use."""

    @cache
    def engine() -> BackupEngine:
        from swarmpy.runtime.storage.restic.engine import Restic  # noqa: PLC0415

        return Restic(settings.state_dir / "restic-cache", clock)

    return engine


def traffic_hello(settings: Settings, cluster_id: str, unit: str) -> Hello:
    """Describe the traffic process that this daemon needs. Any other is replaced."""
    from swarmpy.ingress.ports import Port  # noqa: PLC0415
    from swarmpy.traffic.protocol import Hello  # noqa: PLC0415

    host = settings.published_on
    ports = tuple(
        Port(number, is_tls=is_tls, host=host, proxies=tuple(settings.proxy_protocol_from))
        for number, is_tls in ((settings.http_port, False), (settings.https_port, True))
        if number
    )
    code = Path(swarmpy.__file__).resolve()
    installation = swarmpy.__version__, str(code), code.stat().st_mtime_ns, sys.version
    others = settings.data_plane, settings.gossip_address, os.environ.get("SWARMPY_LOG")
    return Hello(repr((*installation, *others)), cluster_id, host, ports, unit)


CAP_NET_ADMIN = 12
"""The capability's bit number in linux/capability.h."""


def create_overlay(settings: Settings, node_id: str, clock: Clock) -> Overlay:
    """Return the VXLAN overlay if this node supports it. Blocks while it probes the kernel.

    Nodes on loopback addresses share one host and engine, so their containers can use the engine's
    bridges. Plain processes have no networks of their own.
    """
    from swarmpy.dataplane.overlay.engine_bridges import EngineBridges  # noqa: PLC0415

    if not needs_overlays(settings):
        return EngineBridges()
    reason = overlay_unsupported_reason(settings)
    if reason:
        return EngineBridges(reason)
    from swarmpy.dataplane.overlay.tunnel import Tunnel  # noqa: PLC0415  Linux only
    from swarmpy.dataplane.overlay.vxlan import VxlanOverlay  # noqa: PLC0415

    address = settings.data_address or settings.advertise_address
    tunnel = Tunnel(node_id, address, bind_address=settings.data_bind_address)
    return VxlanOverlay(node_id, address, clock, tunnel, private_address=settings.private_address)


def needs_overlays(settings: Settings) -> bool:
    """Return whether this node's containers share networks with other hosts."""
    address = settings.data_address or settings.advertise_address
    return settings.runtime != "process" and not ipaddress.ip_address(address).is_loopback


def overlay_unsupported_reason(settings: Settings) -> str:
    """Return why a node with a Docker Engine cannot create overlays, or "" if it can."""
    if sys.platform != "linux":
        return "overlays need Linux"
    if not settings.engine_host.startswith("unix://"):
        return f"the Docker Engine is on another host ({settings.engine_host})"
    if not has_net_admin():
        return "the daemon lacks CAP_NET_ADMIN; run it as root"
    from swarmpy.dataplane.overlay.probe import vxlan_error  # noqa: PLC0415  Linux only

    return vxlan_error()


def encryption_backend() -> str:
    """Describe the overlay encryption backend of this host, or return "" if there is none."""
    from swarmpy.dataplane.overlay.wireguard import WIREGUARD_BACKENDS, first_available  # noqa: PLC0415  Linux only

    best = first_available(WIREGUARD_BACKENDS)
    return best.description if best is not None else ""


def has_net_admin() -> bool:
    """Return whether this process may configure the network."""
    if sys.platform != "linux":
        return False
    for line in Path("/proc/self/status").read_text().splitlines():
        if line.startswith("CapEff:"):
            return bool(int(line.split()[1], 16) >> CAP_NET_ADMIN & 1)
    return False


def create_transfer_port(
    settings: Settings, identity: Callable[[], NodeIdentity], listeners: NodeListeners
) -> TransferPort:
    """Return the transfer port. If it is disabled, the node still connects to those of others."""
    listen, advertised = (
        join_address(host, settings.transfer_port) if settings.transfer_port else ""
        for host in (settings.listen_address, settings.advertise_address)
    )
    port = TransferPort(identity, listen, advertised)
    if not settings.is_shadowed("transfer_port"):
        port.on_error = lambda reason: listeners.report(TRANSFERS, settings.transfer_port, reason)
    return port


def create_fence(node_id: str, clock: Clock) -> Fence:
    from swarmpy.dataplane.fence.host import HostFence  # noqa: PLC0415

    return HostFence(support.ROOT / node_id, clock)


def fence_error(settings: Settings) -> str:
    """Return why this node cannot fence its containers, or ""."""
    if settings.runtime == "process":
        return "it runs tasks as host processes"
    if settings.docker_host and not settings.docker_host.startswith("unix://"):
        return f"its Docker Engine is not on a local socket ({settings.docker_host})"
    return support.fence_error()


def git_backend_factory(settings: Settings) -> Callable[[], GitBackend]:
    """Return a function that imports and creates the backend when a stack first needs it."""

    @cache
    def backend() -> GitBackend:
        import asyncio  # noqa: PLC0415

        from swarmpy.gitops.deployer import GitDeployer  # noqa: PLC0415
        from swarmpy.gitops.git import GitProgram  # noqa: PLC0415

        return GitDeployer(GitProgram(settings.state_dir / "git"), asyncio.to_thread)

    return backend


def build_handler(settings: Settings, clock: Clock, read_memory: MemoryReader) -> TransferHandler:
    """Return the handler of `image.build`, which imports the builder on first use."""

    @cache
    def handler() -> TransferHandler:
        from swarmpy.gitops.builds.node import NodeBuilder  # noqa: PLC0415

        directory = settings.state_dir / "builds"
        return NodeBuilder(directory, settings.engine_host, clock, read_memory).serve

    return lambda stream, subject: handler()(stream, subject)  # noqa: PLW0108
