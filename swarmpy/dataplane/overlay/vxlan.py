"""Implements `Overlay` with Linux bridges and VXLAN devices."""

import asyncio
import contextlib
import errno
import threading
from collections.abc import Collection, Mapping
from dataclasses import replace

import structlog

from swarmpy.core.model.diff import without
from swarmpy.core.network.dual_stack import MTU_MIN_BYTES as IPV6_MTU_MIN_BYTES
from swarmpy.core.network.host_subnets import SUBNET_OVERLAP_REMEDY
from swarmpy.core.network.overlay import OverlayNetwork
from swarmpy.core.network.task_ports import TaskPorts
from swarmpy.dataplane.overlay.diff import (
    OVERHEAD_BYTES,
    OVERHEAD_IPV6_BYTES,
    AddPeer,
    DesiredOverlay,
    InstalledOverlay,
    RemoveLink,
    RemovePeer,
    bridge_name,
    bridges_of,
    conflicting_interface,
    diff_overlay,
    diff_peers,
    network_from_installed,
    network_of,
    stale_links,
)
from swarmpy.dataplane.overlay.isolation import Isolation
from swarmpy.dataplane.overlay.kernel import OverlayKernel
from swarmpy.dataplane.overlay.lan import read_subnets
from swarmpy.dataplane.overlay.task_ports import ENCRYPTED, PLAIN, TaskPortTunnels, TunnelEnd
from swarmpy.dataplane.overlay.tunnel import Tunnel, overhead_bytes
from swarmpy.errors import Unavailable
from swarmpy.interfaces import Bridge, Clock
from swarmpy.pb.objects_pb2 import NodeSubnet

log = structlog.get_logger()

RESYNC_S = 8.0
"""How long the cached kernel state is trusted before it is read again.

Above the agent's `CHECK_S`, external changes would take twice as long to repair. Lower values cost
CPU: with 10,000 endpoints, one read takes 0.2 s of one core.
"""
MTU_MIN_BYTES = 576


class VxlanOverlay:
    """Needs CAP_NET_ADMIN. Kernel calls run in a thread, one at a time."""

    def __init__(
        self,
        node_id: str,
        data_address: str,
        clock: Clock,
        tunnel: Tunnel,
        netns: str | None = None,
        private_address: str = "",
    ) -> None:
        """`data_address` is the address to which other nodes send frames.

        `private_address` is the host's own address if the node is behind NAT.
        """
        self._private_address = private_address
        self._bind_address = tunnel.bind_address if private_address else data_address
        self._node_id = node_id
        self._local = data_address
        self._clock = clock
        self.tunnel = tunnel
        self._netns = netns
        self._isolation = Isolation(netns)
        self._lock = threading.Lock()
        """Held by the worker thread, which keeps running if the awaiting task is cancelled."""
        self._observed: dict[int, InstalledOverlay] = {}
        """The kernel state at the last read, plus the interfaces created since."""
        self._applied: dict[int, DesiredOverlay] = {}
        """The state applied since the last read."""
        self._observed_at = float("-inf")
        self._port_tunnels: TaskPortTunnels | None = None
        """Set once this node has claimed them."""
        self._task_ports: TaskPorts | None = None
        """None until they are known. Until then, the state from an earlier daemon is kept."""
        self._encrypted: Collection[OverlayNetwork] = ()
        self._keeps_others = True
        """Both as in the last `install`. Overlays and task ports share the WireGuard tunnel."""

    @property
    def unable(self) -> str:
        return ""

    @property
    def encryption(self) -> str:
        return self.tunnel.description

    @property
    def public_key(self) -> bytes:
        return self.tunnel.public_key

    async def subnets(self) -> Collection[NodeSubnet]:
        return await asyncio.to_thread(read_subnets, self._netns)

    async def found(self) -> Collection[OverlayNetwork]:
        try:
            installed, keys = await asyncio.to_thread(self._read_state)
        except OSError as error:
            log.warning("overlays_not_read", error=str(error))
            return ()
        return [
            network_from_installed(
                vxlan_id, network_of(overlay.bridge.owner, self._node_id), overlay, keys
            )
            for vxlan_id, overlay in installed.items()
            if overlay.bridge is not None and network_of(overlay.bridge.owner, self._node_id)
        ]

    async def install(
        self, networks: Collection[OverlayNetwork], *, keep_others: bool = False
    ) -> Mapping[str, Bridge | str]:
        try:
            return await asyncio.to_thread(self._install, networks, keep_others=keep_others)
        except OSError as error:
            return {
                network.network_id: f"the kernel rejected the configuration: {error}"
                for network in networks
            }

    async def try_tunnel(self) -> Mapping[str, float | None]:
        try:
            return await asyncio.to_thread(self.tunnel.probe_peers)
        except OSError as error:
            log.warning("tunnel_probe_failed", error=str(error))
            return {}

    async def claim_task_ports(self, address: str) -> bool:
        problem = await asyncio.to_thread(self._claim_task_ports, address)
        if problem:
            log.warning("task_ports_not_firewalled", reason=problem)
        return not problem

    async def install_task_ports(self, ports: TaskPorts, *, repair: bool = False) -> str:
        try:
            return await asyncio.to_thread(self._install_task_ports, ports, repair=repair)
        except (OSError, Unavailable) as error:
            return str(error)

    def release_task_ports(self) -> None:
        if self._port_tunnels is not None:
            self._port_tunnels.close()

    # In a thread

    def _claim_task_ports(self, address: str) -> str:
        """Return why this node cannot protect task ports, or "" if it can."""
        if not self.tunnel.description:
            return "the kernel has neither WireGuard nor /dev/net/tun"
        try:
            with contextlib.ExitStack() as stack:
                tunnels = self._open_port_tunnels(address)
                stack.callback(tunnels.close)
                tunnels.check()
                stack.pop_all()
        except (OSError, Unavailable) as error:
            is_taken = isinstance(error, OSError) and error.errno == errno.EADDRINUSE
            return "another node on this host owns the tunnels" if is_taken else str(error)
        self._port_tunnels = tunnels
        return ""

    def _open_port_tunnels(self, address: str) -> TaskPortTunnels:
        end = TunnelEnd(address, self._local, self._private_address or address, self._bind_address)
        return TaskPortTunnels(end, self.tunnel.netns, self._netns)

    def _install_task_ports(self, ports: TaskPorts, *, repair: bool) -> str:
        tunnels = self._port_tunnels
        assert tunnels is not None, "task ports are claimed first"
        with self._lock:
            before, self._task_ports = self._task_ports, ports
            is_same = before is not None and _tunnel_state(before) == _tunnel_state(ports)
            tunnels.write_rules(ports, repair=repair)  # first: new ports are open until then
            if is_same and not (repair and ports.has_tunnels):
                return ""
            if not ports.has_tunnels:
                tunnels.remove_devices(PLAIN, ENCRYPTED)
            return self._ensure_port_tunnels(tunnels, ports)

    def _ensure_port_tunnels(self, tunnels: TaskPortTunnels, ports: TaskPorts) -> str:
        with self._kernel() as kernel:
            underlay_mtu = kernel.mtu_of(self._bind_address)
            if underlay_mtu is None:
                return self._no_address_error()
            self.tunnel.refresh()
            problem = self._ensure_tunnel(kernel, underlay_mtu)
        if ports.has_tunnels and not problem:
            tunnels.route(ports)
        return problem

    def _remove_unclaimed_port_tunnels(self) -> None:
        """Remove what an earlier daemon left, unless another node on this host owns it now."""
        with contextlib.suppress(OSError, Unavailable):
            tunnels = self._open_port_tunnels(self._local)
            with contextlib.closing(tunnels):
                tunnels.remove()

    def _read_state(self) -> tuple[dict[int, InstalledOverlay], Mapping[str, bytes]]:
        with self._lock, self._kernel() as kernel:
            return kernel.installed(), self.tunnel.refresh()

    def _kernel(self) -> OverlayKernel:
        return OverlayKernel(self._node_id, self.tunnel.netns, self._netns)

    def _install(
        self, networks: Collection[OverlayNetwork], *, keep_others: bool
    ) -> dict[str, Bridge | str]:
        with self._lock, self._kernel() as kernel:
            underlay_mtu = kernel.mtu_of(self._bind_address)
            if underlay_mtu is None:
                return {network.network_id: self._no_address_error() for network in networks}
            is_due = self._clock.monotonic() - self._observed_at >= RESYNC_S
            if is_due:
                self._resync(kernel)
            desired = [self._desired(network, underlay_mtu) for network in networks]
            if not keep_others:
                self._remove_others(kernel, desired)
            if self._port_tunnels is None and self._keeps_others and not keep_others:
                self._remove_unclaimed_port_tunnels()
            self._encrypted = [network for network in networks if network.is_encrypted]
            self._keeps_others = keep_others
            problem = self._ensure_tunnel(kernel, underlay_mtu)
            results = {
                overlay.network_id: (overlay.is_encrypted and problem)
                or self._install_one(kernel, overlay, underlay_mtu)
                for overlay in desired
            }
            # No container joins a new bridge before this method returns.
            self._isolation.apply(bridges_of(self._observed.values()), repair=is_due)
            return results

    def _ensure_tunnel(self, kernel: OverlayKernel, underlay_mtu_bytes: int) -> str:
        """Keep the tunnel up while encrypted networks or task ports need it. Returns any error."""
        encrypted, ports = self._encrypted, self._task_ports or TaskPorts()
        awaits_ports = self._port_tunnels is not None and self._task_ports is None
        keep_others = self._keeps_others or awaits_ports
        if not encrypted and not ports.has_tunnels:
            if self.tunnel.exists and not keep_others:
                self.tunnel.remove()
            return ""
        keys = {node: key for network in encrypted for node, key in network.keys.items()}
        preshared = {
            key: secret for network in encrypted for key, secret in network.preshared.items()
        }
        if ports.has_tunnels:
            keys |= {peer.data_address: peer.key for peer in ports.peers}
            preshared |= ports.preshared
        try:
            if self.tunnel.ensure(underlay_mtu_bytes):
                self._remove_encrypted(kernel)
            self.tunnel.set_peers(keys, preshared, keep_others=keep_others)
        except (OSError, Unavailable) as error:
            return (
                f"encryption is not available on this node: {error}; on that host, run "
                "modprobe wireguard or modprobe tun, or create the network with "
                "--opt encrypted=false"
            )
        return ""

    def _remove_encrypted(self, kernel: OverlayKernel) -> None:
        """Remove the devices that were connected to a tunnel that no longer exists."""
        if self._port_tunnels is not None:
            self._port_tunnels.remove_devices(ENCRYPTED)
        self._observed = kernel.installed()
        for overlay in self._observed.values():
            if overlay.vxlan is not None and overlay.vxlan.vxlan[-1]:
                kernel.apply(RemoveLink(overlay.vxlan.name))
        self._resync(kernel)

    def _desired(self, network: OverlayNetwork, underlay_mtu_bytes: int) -> DesiredOverlay:
        return DesiredOverlay(
            network_id=network.network_id,
            vxlan_id=network.vxlan_id,
            gateway=network.gateway,
            mtu_bytes=network.mtu_bytes or self._max_mtu(underlay_mtu_bytes, network.is_encrypted),
            local=self._local if network.is_encrypted else self._bind_address,
            peers=without(
                network.peers,
                [address for address, node in network.peers.items() if node == self._local],
            ),
            is_encrypted=network.is_encrypted,
            ipv6_subnet=network.ipv6_subnet,
            is_internal=network.is_internal,
        )

    def _remove_others(self, kernel: OverlayKernel, desired: Collection[DesiredOverlay]) -> None:
        steps = list(stale_links(self._observed, desired, self._node_id))
        for step in steps:
            kernel.apply(step)
            log.info("overlay_interface_removed", name=step.name)
        if steps:
            self._resync(kernel)

    def _resync(self, kernel: OverlayKernel) -> None:
        self._observed, self._applied = kernel.installed(), {}
        self.tunnel.refresh()
        self._observed_at = self._clock.monotonic()

    def _install_one(
        self, kernel: OverlayKernel, desired: DesiredOverlay, underlay_mtu_bytes: int
    ) -> Bridge | str:
        max_mtu = self._max_mtu(underlay_mtu_bytes, desired.is_encrypted)
        if desired.mtu_bytes > max_mtu:
            return (
                f"its MTU of {desired.mtu_bytes} bytes exceeds the {max_mtu} that the path between "
                "nodes allows; omit mtu or lower it"
            )
        if desired.mtu_bytes < (IPV6_MTU_MIN_BYTES if desired.ipv6_subnet else MTU_MIN_BYTES):
            return (
                f"the MTU of the interface with {self._bind_address} is too "
                f"small ({underlay_mtu_bytes} bytes)"
            )
        problem = ""
        for _ in range(2):  # the retry sees external changes made since the last read
            try:
                return self._reconcile(kernel, desired)
            except OSError as error:
                problem = _describe_error(error, desired)
                self._resync(kernel)
        return problem

    def _reconcile(self, kernel: OverlayKernel, desired: DesiredOverlay) -> Bridge | str:
        applied = self._applied.get(desired.vxlan_id)
        if applied is not None and replace(applied, peers=desired.peers) != desired:
            applied = None
            self._resync(kernel)
        installed = self._observed.get(desired.vxlan_id, InstalledOverlay())
        other = conflicting_interface(installed, desired, self._node_id)
        if other:
            return f"interface {other} is not owned by this node; remove it: ip link del {other}"
        if installed.bridge is None and (
            host_address := kernel.overlapping_address(desired.gateway)
        ):
            return (
                f"its subnet contains this host's address {host_address}; {SUBNET_OVERLAP_REMEDY}"
            )
        steps = list(
            diff_peers(applied.peers, desired)
            if applied
            else diff_overlay(installed, desired, self._node_id)
        )
        for action in steps:
            kernel.apply(action)
        if not all(isinstance(step, AddPeer | RemovePeer) for step in steps):
            self._observed[desired.vxlan_id] = kernel.installed()[desired.vxlan_id]
        self._applied[desired.vxlan_id] = desired
        return Bridge(bridge_name(desired.vxlan_id), desired.mtu_bytes)

    def _max_mtu(self, underlay_mtu_bytes: int, is_encrypted: bool) -> int:
        tunnel_overhead = overhead_bytes(self._local) if is_encrypted else 0
        vxlan_overhead = OVERHEAD_IPV6_BYTES if ":" in self._local else OVERHEAD_BYTES
        return underlay_mtu_bytes - tunnel_overhead - vxlan_overhead

    def _no_address_error(self) -> str:
        return (
            f"no interface on this host has the node's data address {self._bind_address}; "
            "see swarmpy status on that host"
        )


def _tunnel_state(ports: TaskPorts) -> object:
    """Return the part of task ports that devices, routes and keys depend on."""
    return ports.has_tunnels, ports.peers, ports.preshared


def _describe_error(error: OSError, desired: DesiredOverlay) -> str:
    match error.errno:
        case errno.EPERM | errno.EACCES:
            return "the daemon is not permitted to create interfaces; grant it CAP_NET_ADMIN"
        case errno.EOPNOTSUPP:
            return "this kernel does not support VXLAN; on that host, run modprobe vxlan"
        case errno.EEXIST:
            return (
                f"VXLAN id {desired.vxlan_id} is in use on this host; "
                "find the device with: ip -d link show type vxlan"
            )
        case _:
            return f"the kernel rejected the configuration: {error}"
