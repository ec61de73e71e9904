"""What the nodes have reported about host paths and volume names, for deciding where data is."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from swarmpy.pb.binds_pb2 import PATH_STATE_PRESENT, PATH_STATE_UNKNOWN
from swarmpy.pb.storage_pb2 import DataFacts


@dataclass(slots=True)
class Survey:
    """A decision that leaves `unasked` keys must be made again, after the nodes were asked."""

    facts: dict[str, Mapping[str, DataFacts]] = field(default_factory=dict)
    """Host path or engine name -> node id -> what it has. A node that did not answer is absent."""
    unasked: set[str] = field(default_factory=set)
    discarded: set[str] = field(default_factory=set)
    """The ids and identities of the volumes that were being removed at any time of the survey.
    `facts` may list their data after their rows are gone."""

    def of(self, key: str, node_ids: Collection[str]) -> dict[str, DataFacts]:
        """Return the facts of those of the nodes that could tell."""
        if key not in self.facts:
            self.unasked.add(key)
        found = self.facts.get(key, {}).items()
        return {
            node_id: one
            for node_id, one in found
            if node_id in node_ids and one.state != PATH_STATE_UNKNOWN
        }


def copies_in(facts: Mapping[str, DataFacts]) -> list[list[str]]:
    """Return the ids of the nodes that have data, grouped by the copy that they see."""
    copies: dict[str, list[str]] = {}
    for node_id, one in sorted(facts.items()):
        if one.state == PATH_STATE_PRESENT:
            key = "shared" if one.shared else one.fingerprint or node_id
            copies.setdefault(key, []).append(node_id)
    return list(copies.values())
