"""Keeps the stored state within the capabilities of all managers.

The first write that uses a capability needs it on every manager, and records it in
`Cluster.required_capabilities`. From then on such writes are not checked, and a node without it
cannot become a manager. The record is never removed, because the Raft log and the revisions keep
data that the tables no longer have.

A node that is down is judged by what it last reported. If it returns with an older version, the
leader refuses its session (dispatcher/version_check.py), and its manager stops when it reads the
record (daemon/roles/manager.py).
"""

from collections.abc import Collection, Iterator
from typing import Any

from swarmpy.core.cluster.capabilities import (
    BASE,
    CAPABILITIES,
    MINIMUM,
    Capability,
    capabilities_of,
    require_capability,
)
from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.field_search import can_have, has_any
from swarmpy.errors import WrongState
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER
from swarmpy.store.tables import SCHEMAS
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


class VersionGate:
    """Checks every transaction that a leader proposes."""

    def __init__(self, leader_id: str) -> None:
        self._leader_id = leader_id
        self._by_table = _capabilities_by_table()

    def check(self, tx: Transaction) -> None:
        """Record in `tx` the capabilities that it is the first to use.

        Raises:
            WrongState: a manager lacks one of them, or `tx` promotes a node that lacks one which
                the state uses.
        """
        for table in tx.changed_tables():
            if candidates := _unrecorded(tx, self._by_table[table]):
                rows = [row for _, row in tx.table(table).written()]
                for capability in _used(candidates, table, rows):
                    if _unrecorded(tx, [capability]):  # an earlier one may have implied it
                        self._record(tx, capability)
            for old, node in tx.nodes.written() if table == "nodes" else ():
                if old is not None and node.spec.role == NODE_ROLE_MANAGER != old.spec.role:
                    require_can_manage(tx.view, f"node {node_display_name(node)}", _confirmed(node))

    def _record(self, tx: Transaction, capability: Capability) -> None:
        if lacking := managers_lacking(tx.view, self._leader_id, capability):
            require_capability(lacking, capability)
            raise WrongState(
                f"cannot {capability.description} yet: these managers are restarting, possibly "
                f"with another version: {', '.join(sorted(map(node_display_name, lacking)))}",
                remedy="try again when swarmpy node ls shows them as ready or down",
            )
        with tx.clusters.edit(tx.view.cluster.id) as cluster:
            for used in (capability, *capability.implies):
                if used.name not in cluster.required_capabilities:
                    cluster.required_capabilities.append(used.name)


def managers_lacking(view: View, leader_id: str, capability: Capability) -> list[Node]:
    """Return the nodes that prevent the first use of a capability. The leader has it itself."""
    if capability.name in _required_capabilities(view):
        return []
    return [
        node
        for node in view.nodes
        if node.id != leader_id and _gets_raft_log(node) and capability.name not in _confirmed(node)
    ]


def require_can_manage(view: View, name: str, capabilities: Collection[str]) -> None:
    """Raise WrongState unless a node with these capabilities can handle the swarm's state."""
    if missing := sorted(_required_capabilities(view).difference(capabilities)):
        raise WrongState(
            f"{name} cannot be a manager: it runs an older version or is restarting, and "
            f"lacks capabilities that this swarm uses: {', '.join(missing)}",
            remedy="upgrade and start it first (docs/operations/upgrades.md)",
        )


def _required_capabilities(view: View) -> set[str]:
    return {name for cluster in view.clusters for name in cluster.required_capabilities}


def _capabilities_by_table() -> dict[str, list[Capability]]:
    """Return, for each table, the capabilities that its rows can use."""
    return {
        schema.name: [
            one
            for one in CAPABILITIES.values()
            if one is not BASE
            and (
                schema.name in (*one.tables, *(one.values or ()))
                or can_have(schema.row.DESCRIPTOR, one.fields)
            )
        ]
        for schema in SCHEMAS
    }


def _used(candidates: list[Capability], table: str, rows: list[Any]) -> Iterator[Capability]:
    """Yield the candidates that these rows of a table use.

    Few rows use any, so each row is first searched once for the fields of all candidates.
    """
    fields = tuple(name for one in candidates for name in one.fields)
    with_fields = [row for row in rows if has_any(row, fields)]
    for one in candidates:
        if (
            (rows and table in one.tables)
            or (with_fields and any(has_any(row, one.fields) for row in with_fields))
            or (one.values and table in one.values and any(map(one.values[table], rows)))
        ):
            yield one


def _unrecorded(tx: Transaction, capabilities: list[Capability]) -> list[Capability]:
    """Empty for the transaction that creates the swarm, which has no other manager."""
    if not capabilities or not tx.view.clusters:
        return []
    stored = tx.view.cluster
    recorded = set((tx.clusters.find(stored.id) or stored).required_capabilities)
    return [one for one in capabilities if one.name not in recorded]


def _confirmed(node: Node) -> Collection[str]:
    """Return a node's capabilities, without those that it may have lost since it reported them.

    A restart is how a node changes its version, and how a failed upgrade goes back. It ends within
    the restart grace period, when the node is ready or down.
    """
    return MINIMUM if node.status.restart_announced_ms else capabilities_of(node.description)


def _gets_raft_log(node: Node) -> bool:
    """Return whether a node is a manager, is about to become one, or is still being demoted."""
    return NODE_ROLE_MANAGER in {node.spec.role, node.role} or node.HasField("manager")
