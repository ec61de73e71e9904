"""Finds the SSH address of a node, and records it in the selected context."""

import time
from collections.abc import Callable, Sequence
from dataclasses import replace

from swarmpy.cli.machine.host import Host
from swarmpy.client.transport import contexts
from swarmpy.client.transport.address import selected_context, selected_target
from swarmpy.client.transport.ssh import Ssh
from swarmpy.client.transport.targets import SshAddress, SshManagers
from swarmpy.errors import InvalidInput, Locked, SwarmPyError, TimedOut, Unavailable, WrongState
from swarmpy.pb.objects_pb2 import Node
from swarmpy.security.certificates import Subject

POLL_S = 0.25


def parse_host(text: str) -> SshAddress:
    """Parse a HOST argument. Raises InvalidInput."""
    address = SshAddress.parse(text)
    if address.socket:
        raise InvalidInput(
            f"invalid host {text!r}: expected [USER@]HOST[:PORT], without a path",
            remedy="swarmpy machine manages only the node in a host's default state directory",
        )
    return address


def node_name(node: Node) -> str:
    return node.description.hostname or node.id


def recorded_machines() -> dict[str, str]:
    """Return the SSH addresses that the selected context knows, by node ID."""
    context = selected_context()
    return context.machines if context else {}


def address_of(node: Node) -> SshAddress:
    """Return the recorded address, or else the advertised one with a manager's user and port.

    Raises:
        WrongState: the node has neither.
    """
    if recorded := recorded_machines().get(node.id):
        return SshAddress.parse(recorded)
    if not node.status.address:
        raise WrongState(
            f"node {node_name(node)} has never connected, so its address is not known",
            remedy="name its host as USER@HOST; or, leaving the data of its volumes behind, "
            "as swarmpy node what-if NODE shows: swarmpy node rm",
        )
    target = selected_target()
    if isinstance(target, SshManagers):
        return Ssh.for_host(SshAddress.parse(target.targets[0])).neighbor(node.status.address)
    return SshAddress.parse(str(SshAddress(node.status.address)))


def find_machine(text: str, nodes: Sequence[Node]) -> tuple[SshAddress, Node | None]:
    """Resolve a node's hostname or ID, or an SSH address. The node is None if it is not known yet.

    Raises:
        InvalidInput: the text is malformed, or several nodes have that hostname.
    """
    named = [node for node in nodes if text in {node.id, node.description.hostname}]
    if len(named) > 1:
        raise InvalidInput(f"{len(named)} nodes are named {text}", remedy="give the node's ID")
    if named:
        return address_of(named[0]), named[0]
    address, recorded = parse_host(text), recorded_machines()
    for node in nodes:
        known = SshAddress.parse(recorded[node.id]) if node.id in recorded else None
        if known and (known.host, known.port) == (address.host, address.port):
            return (address if address.user else known), node
    return address, None


def require_node(host: Host, found: Subject | None, node: Node) -> None:
    """Raise WrongState unless the host's certificate is that of `node`."""
    if found is None or found.node_id != node.id:
        runs = f"node {found.node_id}" if found else "no node"
        raise WrongState(
            f"{host.address} runs {runs}, and not {node_name(node)} ({node.id})",
            remedy="record the node's SSH address with swarmpy machine add USER@HOST",
        )


def record(node_id: str, address: SshAddress, *, is_manager: bool) -> None:
    """Store a node's address in the selected context, if there is one."""

    def add(context: contexts.Context) -> contexts.Context:
        context = context.with_machine(node_id, str(address))
        if is_manager and isinstance(context.target, SshManagers):
            return replace(
                context, managers=tuple(dict.fromkeys([*context.managers, str(address)]))
            )
        return context

    _update(add)


def forget(node_id: str) -> None:
    """Remove a node's address from the selected context, if there is one."""

    def drop(context: contexts.Context) -> contexts.Context:
        machines = dict(context.machines)
        address = machines.pop(node_id, "")
        managers = tuple(known for known in context.managers if known != address)
        target = replace(context, managers=()).target
        if isinstance(target, SshManagers):
            hosts = [known for known in target.targets if known != address] or managers[:1]
            context = replace(context, host=",".join(hosts) or context.host)
        return replace(context, managers=managers, machines=machines)

    _update(drop)


def wait_until(
    is_done: Callable[[], bool], timeout_s: float, error: SwarmPyError, interval_s: float = POLL_S
) -> None:
    """Poll the swarm, also through elections and restarts. Raises `error` after the timeout."""
    deadline_s = time.monotonic() + timeout_s
    while True:
        try:
            if is_done():
                return
        except Unavailable, TimedOut, Locked:
            if time.monotonic() > deadline_s:
                raise
        if time.monotonic() > deadline_s:
            raise error
        time.sleep(interval_s)  # noqa: TID251  a command, not a daemon


def wait_for(
    awaited: Callable[[], Sequence[str]], timeout_s: float, show: Callable[[str], None], remedy: str
) -> None:
    """Poll until nothing is awaited, and show each item once. Raises TimedOut."""
    late, shown = TimedOut("", remedy=remedy), set[str]()

    def is_done() -> bool:
        items = awaited()
        for item in sorted(set(items) - shown):
            show(f"Waiting for {item}")
        shown.update(items)
        late.message = f"still waiting after {timeout_s:g} s for {', '.join(items)}"
        return not items

    wait_until(is_done, timeout_s, late, interval_s=1.0)


def _update(change: Callable[[contexts.Context], contexts.Context]) -> None:
    if selected := selected_context():
        with contexts.edit() as stored:
            stored.contexts[selected.name] = change(stored.get(selected.name))
