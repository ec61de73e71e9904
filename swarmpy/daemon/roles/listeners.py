"""Lists the ports on which the daemon listens, and opens the sockets of its API servers."""

import asyncio
import ipaddress
import socket

from swarmpy.agent.network.listeners import EVERY_ROLE, NodeListeners
from swarmpy.core.model.protocol import TCP, UDP
from swarmpy.core.network import reserved_ports as reserved
from swarmpy.core.network.routing import Listener
from swarmpy.daemon.settings import Settings
from swarmpy.observe.port_holder import program_on

LOOPBACK = "127.0.0.1"
INGRESS = "the HTTP ingress"


def node_ports(settings: Settings, *, is_manager: bool) -> dict[Listener, str]:
    """Return the purpose of each port that a node listens on, but for the dashboard and ingress."""
    host = settings.listen_address
    manager_ports = (
        (TCP, host, settings.docker_port, reserved.DOCKER_API),
        (TCP, host, settings.kubernetes_port, reserved.KUBERNETES_API),
        (TCP, host, settings.api_port, reserved.CONTROL_API),
        (TCP, host, settings.cluster_port, reserved.RAFT),
    )
    return _reservations(
        (TCP, host, settings.transfer_port, reserved.TRANSFERS),
        (TCP, LOOPBACK, settings.metrics_port, reserved.METRICS),
        (TCP, host, settings.metrics_tls_port, reserved.METRICS),
        (TCP, host, settings.gossip_port, reserved.GOSSIP),
        (UDP, host, settings.gossip_port, reserved.GOSSIP),
        (UDP, "::", reserved.VXLAN_PORT, reserved.OVERLAYS),
        (UDP, "::", reserved.WIREGUARD_PORT, reserved.OVERLAYS),
        *(manager_ports if is_manager else ()),
    )


def all_ports(settings: Settings, *, is_manager: bool, has_tunnels: bool) -> dict[Listener, str]:
    """Return `node_ports` and the ingress ports, which a service may take over."""
    host = settings.published_address or settings.listen_address
    ingress = ((TCP, host, port, INGRESS) for port in (settings.http_port, settings.https_port))
    ports = sorted(node_ports(settings, is_manager=is_manager).items(), key=lambda row: row[0].port)
    used = {one: purpose for one, purpose in ports if has_tunnels or purpose != reserved.OVERLAYS}
    return used | _reservations(*ingress)


def node_listeners(settings: Settings, *, is_manager: bool) -> NodeListeners:
    """Return the reservations of a node that starts."""
    listeners = NodeListeners(settings.published_on, program_on)
    listeners.reserve(EVERY_ROLE, node_ports(settings, is_manager=False))
    reserve_for_role(listeners, settings, is_manager=is_manager)
    return listeners


def reserve_for_role(listeners: NodeListeners, settings: Settings, *, is_manager: bool) -> None:
    """Reserve a manager's ports, or release them on a worker."""
    listeners.reserve("manager", node_ports(settings, is_manager=True) if is_manager else {})
    if not is_manager:
        reserve_for_dashboard(listeners, settings, 0)


def reserve_for_dashboard(listeners: NodeListeners, settings: Settings, port: int) -> None:
    """Reserve the dashboard's port, which is a cluster setting. 0 releases it."""
    port_and_purpose = TCP, settings.listen_address, port, reserved.DASHBOARD
    listeners.reserve("dashboard", _reservations(port_and_purpose))


def _reservations(*ports: tuple[str, str, int, str]) -> dict[Listener, str]:
    """Convert (protocol, host, port, purpose), and leave out the disabled ports."""
    return {
        Listener(protocol, port, "" if ipaddress.ip_address(host).is_unspecified else host): purpose
        for protocol, host, port, purpose in ports
        if port
    }


def listen(host: str, port: int) -> socket.socket:
    """Return a non-blocking TCP listener. Raises OSError."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    listener = socket.create_server((host, port), family=family)
    # Connections inherit it; asyncio does not set it for this socket. Without it, the body of a
    # response waits up to 40 ms for the ACK of its headers.
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    listener.setblocking(False)
    return listener


async def wait_for_connection(listener: socket.socket) -> None:
    loop, readable = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(listener, readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(listener)
