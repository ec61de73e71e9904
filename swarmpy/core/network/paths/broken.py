"""Merges the nodes' reports of failed probes into one problem for each group of broken paths.

A node cannot tell a broken path from a peer that is down. A report therefore counts only if both
nodes are in service, and reports that share a node are taken to have one cause.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from swarmpy.core.model.node import is_ready
from swarmpy.core.network.paths.problems import hostname_of, tunnel_problem
from swarmpy.core.network.ports import GOSSIP, NO_ANSWER, TOO_LARGE
from swarmpy.core.status.problem import Problem
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL
from swarmpy.pb.objects_pb2 import Node, NodeFault

PATH_BROKEN: Final = "PathBroken"
SETTLE_MS: Final = 30_000
"""How long after a node's return the reports from its absence may still be stored."""
NAMES_MAX: Final = 5


class BrokenPaths(NamedTuple):
    node_id: str
    """The node that most likely has the cause."""
    affected_ids: frozenset[str]
    """The nodes at either end of the paths."""
    problem: Problem


class _Report(NamedTuple):
    node_id: str
    peer_id: str
    fault: NodeFault

    @property
    def is_local(self) -> bool:
        """Whether the reporter has found the cause on its own host."""
        return self.fault.cause not in {NO_ANSWER, TOO_LARGE}


def has_broken_path(node_id: str, nodes: Mapping[str, Node]) -> bool:
    """Return whether traffic between this node and another one is reported to fail."""
    return any(node_id in (one.node_id, one.peer_id) for one in _reports(nodes.values()))


def broken_paths(nodes: Mapping[str, Node], now_ms: int) -> Iterator[BrokenPaths]:
    """Yield the problems. They are critical, because only paths that are in use are probed."""
    left = list(_reports(x for x in nodes.values() if x.status.since_ms + SETTLE_MS <= now_ms))
    while left:
        group, ids, before = left[:1], {left[0].node_id}, 0
        while len(ids) > before:
            before = len(ids)
            group = [one for one in left if one.node_id in ids or one.peer_id in ids]
            ids = {end for one in group for end in (one.node_id, one.peer_id)}
        left = [one for one in left if one.node_id not in ids]
        yield _merge(group, nodes)


def unobserved_paths(nodes: Mapping[str, Node]) -> str:
    """Name the nodes with container networks whose paths cannot be probed, or return ""."""
    ids = [
        node.id
        for node in nodes.values()
        if is_ready(node) and node.description.encryption
        if not node.description.answers_probes or ":" in node.status.address
    ]
    if not ids or len(nodes) == 1:
        return ""
    return (
        f"broken paths to {_names(ids, nodes)} may go unnoticed; probes need an IPv4 "
        "node address and replies to ICMP echo"
    )


def _reports(nodes: Iterable[Node]) -> Iterator[_Report]:
    usable = {node.id: node for node in nodes if _is_in_service(node)}
    managers = {node.manager.api_address: node.id for node in usable.values()}
    for node_id, node in sorted(usable.items()):
        for fault in node.status.faults:
            peer_id = managers.get(fault.peer, "") if fault.purpose == GOSSIP else fault.peer
            if fault.peer and peer_id in usable:
                yield _Report(node_id, peer_id, fault)


def _is_in_service(node: Node) -> bool:
    """A lost address and a gossip port that is taken are problems of their own."""
    status, description = node.status, node.description
    has_no_gossip = any(status.gossip_address.endswith(f":{x.port}") for x in status.closed_ports)
    is_away = status.restart_announced_ms or description.missing_addresses or has_no_gossip
    return is_ready(node) and description.answers_probes and not is_away


def _merge(group: Sequence[_Report], nodes: Mapping[str, Node]) -> BrokenPaths:
    pairs = {frozenset((one.node_id, one.peer_id)) for one in group}
    counts = Counter(end for pair in pairs for end in pair)
    local = [one for one in group if one.is_local]
    subject = min(
        [one.node_id for one in local] or counts,
        key=lambda end: (-counts[end], nodes[end].HasField("manager"), end),
    )
    name = hostname_of(subject, nodes)
    if counts[subject] == len(pairs):
        ends = f"{name} and {_names(counts.keys() - {subject}, nodes)}"
    else:
        ends = _names(counts, nodes)
    explaining = [one for one in local if one.node_id == subject] or group
    failures = sorted({(one.fault.purpose, one.fault.cause) for one in explaining})
    problems = [tunnel_problem(purpose, error, name) for purpose, error in failures]
    cause = f"between {ends}: {'; '.join(dict.fromkeys(one.description for one in problems))}"
    remedy = "; ".join(dict.fromkeys(one.remedy for one in problems))
    problem = Problem(SEVERITY_CRITICAL, PATH_BROKEN, cause, remedy)
    return BrokenPaths(subject, frozenset(counts), problem)


def _names(ids: Iterable[str], nodes: Mapping[str, Node]) -> str:
    names = sorted(hostname_of(node_id, nodes) for node_id in ids)
    more = f" and {len(names) - NAMES_MAX} more" if names[NAMES_MAX:] else ""
    return ", ".join(names[:NAMES_MAX]) + more
