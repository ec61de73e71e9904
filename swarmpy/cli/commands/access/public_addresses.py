"""Records where this client reaches the managers, which a host behind NAT cannot know itself."""

import ipaddress
import socket
from collections.abc import Sequence
from contextlib import suppress

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.client.transport.ssh import Ssh
from swarmpy.client.transport.targets import SshAddress
from swarmpy.core.cluster.client_endpoints import client_endpoints
from swarmpy.core.model.events import node_display_name
from swarmpy.errors import InvalidInput
from swarmpy.pb.objects_pb2 import ManagerStatus, Node
from swarmpy.pb.types_pb2 import NODE_STATE_READY
from swarmpy.rpc.address import split_address

PROBE_TIMEOUT_S = 2.0


def record_public_addresses(client: SyncClient) -> None:
    """Record the address of each manager that has none and that this client reaches over SSH."""
    connection = client.client.connection
    if connection.address.startswith("ssh:"):
        for node in client.nodes().nodes:
            if not node.spec.public_address:
                for address in connection.manager_addresses([node]):
                    record_public_address(client, node, SshAddress.parse(address))


def record_public_address(client: SyncClient, node: Node, address: SshAddress) -> None:
    """Record the host of a manager's SSH address, unless clients should use the advertised one."""
    advertised = node.manager.api_address
    host = advertised and public_host(Ssh.for_host(address), advertised)
    if host and host != node.spec.public_address:
        name = node_display_name(node)
        try:
            client.update_node(node.id, public_address=host)
        except InvalidInput as error:
            render.warn(f"clients will use {advertised} instead of {host}: {error.message}")
        else:
            render.note(f"Recorded {host} as the public address of {name}.")


def public_host(ssh: Ssh, advertised: str) -> str:
    """Return the host that ssh connects to, or "" if it is no better than the advertised API."""
    own, port = split_address(advertised)
    host = ssh.config.get("hostname", ssh.address.host).rstrip(".")
    if ssh.has_proxy:
        return ""
    try:
        found = [str(one[4][0]) for one in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)]
    except OSError, UnicodeError:
        return ""
    if own in found or ipaddress.ip_address(found[0]).is_loopback:
        return ""
    if not _accepts(host, port) and _accepts(own, port):
        return ""  # for example, SSH is public and the APIs are in a VPN
    return host if "." in host else found[0]  # other machines may not know a name without a domain


def preferred_endpoints(client: SyncClient, manager: str = "") -> Sequence[ManagerStatus]:
    """Return where other programs on this machine reach the managers, the ready ones first."""
    record_public_addresses(client)
    nodes, reached = client.nodes().nodes, client.client.connection.address
    is_inside = reached.startswith("unix:") or reached in {one.manager.api_address for one in nodes}
    chosen = [client.node(manager)] if manager else list(nodes)
    chosen.sort(key=lambda node: node.status.state != NODE_STATE_READY)
    return [node.manager for node in chosen] if is_inside else client_endpoints(chosen)


def _accepts(host: str, port: int) -> bool:
    with suppress(OSError), socket.create_connection((host, port), PROBE_TIMEOUT_S):
        return True
    return False
