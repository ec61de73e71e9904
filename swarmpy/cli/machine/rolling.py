"""Changes hosts one at a time, for `machine upgrade --all` and `machine reboot`."""

from collections.abc import Callable, Collection, Mapping
from contextlib import ExitStack

from swarmpy import SyncClient
from swarmpy.cli.machine import inventory
from swarmpy.cli.machine.host import Host, log_in, report
from swarmpy.cli.output import render
from swarmpy.client.transport.targets import SshAddress
from swarmpy.errors import SwarmPyError
from swarmpy.pb.control_pb2 import ListNodesResponse
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import NODE_STATE_READY


def one_at_a_time(
    client: SyncClient,
    hosts: Mapping[str, Host],
    choose: Callable[[ListNodesResponse, Collection[str]], Node | None],
    change: Callable[[Node, Host], None],
) -> None:
    """Change the hosts, which are keyed by node id, and stop at the first failure.

    Each is chosen from the current state, because the leader may change.
    """
    remaining = dict(hosts)
    while remaining and (node := choose(client.nodes(), remaining)):
        try:
            change(node, remaining.pop(node.id))
        except SwarmPyError:
            if names := ", ".join(sorted(left.address.host for left in remaining.values())):
                render.warn(f"the command stopped; these hosts were not changed: {names}")
            raise


def log_in_to(logins: ExitStack, address: SshAddress, node: Node) -> Host:
    """Log in until `logins` is closed. Raises WrongState if the host runs another node."""
    report(address, "Checking the host")
    host = logins.enter_context(log_in(address))
    inventory.require_node(host, host.facts().node, node)
    return host


def unlock_key(client: SyncClient) -> str:
    return client.unlock_key() if client.cluster().spec.autolock else ""


def is_ready(node: Node, swarm: ListNodesResponse) -> bool:
    is_reachable = not node.HasField("manager") or node.id in swarm.manager_ids_reachable
    return node.status.state == NODE_STATE_READY and is_reachable
