"""The steps of `machine rm`: drain, demote, leave and remove."""

from contextlib import ExitStack

from swarmpy import SyncClient
from swarmpy.cli.local.locate import local_node_id
from swarmpy.cli.machine import inventory
from swarmpy.cli.machine.drain import left_on
from swarmpy.cli.machine.host import Host, log_in, report
from swarmpy.cli.machine.route_names import warn_about_route_names
from swarmpy.cli.machine.volumes import check_moved, check_volumes
from swarmpy.cli.output import render
from swarmpy.cli.output.volumes import warn_about_old_hosts
from swarmpy.client.transport import contexts
from swarmpy.client.transport.address import selected_context, selected_target
from swarmpy.client.transport.targets import ADDRESSES_LIMIT, SshAddress, SshManagers
from swarmpy.core.model.node import is_ready
from swarmpy.errors import DaemonUnreachable, TimedOut, WrongState
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_DRAIN,
    NODE_ROLE_MANAGER,
    NODE_ROLE_WORKER,
    NODE_STATE_READY,
)

DEMOTE_TIMEOUT_S = 120.0
DOWN_TIMEOUT_S = 30.0


def remove(text: str, *, force: bool, uninstall: bool, timeout_s: float) -> None:
    """Take a host out of the selected swarm.

    Raises:
        InUse: its node holds volumes, and `force` is not set.
        WrongState: it is the last manager, or the host runs another node.
        DaemonUnreachable: ssh failed, and `force` is not set.
    """
    with ExitStack() as stack:
        client = stack.enter_context(SyncClient.connect())
        nodes, cluster_id = client.nodes().nodes, client.cluster().id
        address, node = inventory.find_machine(text, nodes)
        host = _log_in(stack, address, node, force=force)
        found = host.facts().node if host else None
        if host and found:
            if found.cluster_id != cluster_id:
                raise WrongState(
                    f"{address.host} belongs to another swarm ({found.cluster_id})",
                    remedy="select that swarm's context; to remove a node of this swarm that no "
                    "longer exists, use swarmpy node rm",
                )
            node = node or next((one for one in nodes if one.id == found.node_id), None)
            if node is not None:
                inventory.require_node(host, found, node)
        elif host and node:
            _require_stopped(client, host, node)
        is_last = node is not None and _is_last_node(node, client, force=force)
        if node is not None and not is_last:
            warn_about_route_names(client, [node])
            will_move = bool(found and timeout_s) and is_ready(node)
            check_volumes(client, node, force=force, will_move=will_move)
            if node.HasField("manager"):
                client = stack.enter_context(_connect_elsewhere(node, address, cluster_id))
                _warn_about_quorum(client, node)
            _evacuate(client, node, address, timeout_s if found else 0, force=force)
        if host and found:
            host.report("Leaving the swarm")
            host.swarmpy("leave", "--force")
        if node is not None:
            _delete(client, node, is_last=is_last)
        if host and uninstall and host.facts().has_installation:
            host.run("swarmpy uninstall >&2")
    outcome = "was removed from" if node or found else "is not in"
    render.echo(f"✔ {address.host} {outcome} the swarm")


def _log_in(
    stack: ExitStack, address: SshAddress, node: Node | None, *, force: bool
) -> Host | None:
    """Return the host, or None if it is unreachable and its node is to be removed anyway."""
    report(address, "Checking the host")
    try:
        return stack.enter_context(log_in(address))
    except DaemonUnreachable as error:
        if node is None:
            raise
        if not force:
            remedy = f"{error.remedy}; if the host is gone with its data, add --force"
            raise DaemonUnreachable(error.message, remedy=remedy) from error
        render.warn(
            f"{error.message}; if the host returns, "
            "delete its swarm state with swarmpy leave --force on it"
        )
        warn_about_old_hosts(address.host)
        return None


def _require_stopped(client: SyncClient, host: Host, node: Node) -> None:
    """A host without a node has either just left, or is not the host on which `node` runs."""
    elsewhere = WrongState(
        f"{inventory.node_name(node)} is running, but not on {host.address}",
        remedy="record the node's SSH address with swarmpy machine add USER@HOST",
    )
    inventory.wait_until(
        lambda: client.node(node.id).status.state != NODE_STATE_READY, DOWN_TIMEOUT_S, elsewhere
    )


def _is_last_node(node: Node, client: SyncClient, *, force: bool) -> bool:
    """Return whether the swarm ends with this node. Raises WrongState if it must stay."""
    others = [other for other in client.nodes().nodes if other.id != node.id]
    if any(other.HasField("manager") for other in others):
        return False
    name = inventory.node_name(node)
    if others:
        raise WrongState(
            f"{name} is the swarm's only manager",
            remedy="promote another node with swarmpy node promote, or remove the workers first",
        )
    if not force:
        raise WrongState(
            f"{name} is the last node: removing it deletes the swarm's services and secrets",
            remedy="create a backup with swarmpy backup FILE, then add --force to delete the swarm",
        )
    return True


def _warn_about_quorum(client: SyncClient, node: Node) -> None:
    managers = [
        one for one in client.nodes().nodes if one.HasField("manager") and one.id != node.id
    ]
    if len(managers) == 2:
        render.warn(
            "two managers remain, and the swarm cannot be changed while either is down; add a "
            "third with swarmpy machine add --role manager, or swarmpy node promote"
        )


def _connect_elsewhere(node: Node, address: SshAddress, cluster_id: str) -> SyncClient:
    """Connect to a manager that still works after `node` has been demoted."""
    target = selected_target()
    others: list[str] | None = None
    if isinstance(target, SshManagers):
        own = {str(address), inventory.recorded_machines().get(node.id)}
        others = [known for known in target.targets if known not in own][:ADDRESSES_LIMIT]
    if others == [] or local_node_id() == node.id:
        raise WrongState(
            f"this command is connected only to {inventory.node_name(node)} itself",
            remedy="connect to another manager, or use a context",
        )
    client = SyncClient.connect(",".join(others) if others else None)
    try:
        if client.cluster().id != cluster_id:
            raise WrongState(  # noqa: TRY301  the client must be closed
                "a host among the known managers belongs to another swarm",
                remedy="check the addresses with swarmpy context inspect",
            )
    except BaseException:
        client.close()
        raise
    return client


def _evacuate(
    client: SyncClient, node: Node, address: SshAddress, timeout_s: float, *, force: bool
) -> None:
    """Demote and drain the node. With a timeout of 0, do not wait for its tasks and volumes."""
    name = inventory.node_name(node)

    def is_worker() -> bool:
        return not client.node(node.id).HasField("manager")

    if node.spec.role == NODE_ROLE_MANAGER:  # first, because the swarm may refuse it
        report(address, "Demoting the node")
        client.update_node(node.id, role=NODE_ROLE_WORKER)
    late = TimedOut(f"{name} is still a manager", remedy="see swarmpy status, and try again")
    inventory.wait_until(is_worker, DEMOTE_TIMEOUT_S, late)
    report(address, "Draining the node")
    client.update_node(node.id, availability=AVAILABILITY_DRAIN)
    if timeout_s:
        late = TimedOut(
            f"{name} still has tasks or volumes after {timeout_s:g} s, and stays drained",
            remedy=f"see swarmpy node ps {name}, then run this command again",
        )
        inventory.wait_until(lambda: not any(left_on(client, node, force=force)), timeout_s, late)
        check_moved(client, node, force=force)


def _delete(client: SyncClient, node: Node, *, is_last: bool) -> None:
    if not is_last:
        client.remove_node(node.id, force=True)  # it has left, but may not count as down yet
        inventory.forget(node.id)
    elif context := selected_context():
        with contexts.edit() as stored:
            stored.remove(context.name)
        render.echo(f"removed the context {context.name}, whose swarm no longer exists")
