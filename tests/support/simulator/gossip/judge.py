"""Checks gossip's safety invariants on every event, and its convergence at the end."""

from swarmpy.gossip.swim.events import EndpointChanged, Event, Key, MemberDead
from swarmpy.pb.gossip_pb2 import GossipEndpoint
from tests.support.simulator.gossip.machine import Machine
from tests.support.simulator.gossip.story import GossipStory
from tests.support.simulator.gossip.swarm import GossipSwarm
from tests.support.simulator.gossip.tasks import Tasks

Version = tuple[int, int]


class Judge:
    """Checks that only the owner writes a key, and that versions never decrease."""

    def __init__(self, swarm: GossipSwarm, story: GossipStory) -> None:
        self._swarm = swarm
        self._trace = story
        self._written: dict[tuple[Key, Version], bytes] = {}
        self._seen: dict[tuple[int, int, Key], Version] = {}
        """The last version seen, by (node index, epoch, key)."""
        self.deaths: list[tuple[float, int, str]] = []
        """Declared deaths as (time, index of the declaring node, id of the dead node)."""
        swarm.watchers.append(self._watch)

    def _watch(self, now: float, machine: Machine, event: Event) -> None:
        if isinstance(event, EndpointChanged):
            self._check_endpoint(now, machine, event.endpoint)
        elif isinstance(event, MemberDead):
            self.deaths.append((now, machine.index, event.node_id))
            certain = event.certain
            self._trace.tell(now, "DEAD", node=event.node_id, by=machine.index, certain=certain)
        else:
            self._trace.tell(now, type(event).__name__, by=machine.index)

    def _check_endpoint(self, now: float, machine: Machine, endpoint: GossipEndpoint) -> None:
        key = (endpoint.network_id, endpoint.task_id)
        version = (endpoint.version.epoch, endpoint.version.sequence)
        content = endpoint.SerializeToString(deterministic=True)
        node = f"node {machine.index}"
        if endpoint.owner_id == machine.node_id:
            before = self._written.setdefault((key, version), content)
            if before != content:
                self._trace.blame(now, f"{node} wrote {key} twice in version {version}")
        elif self._written.get((key, version)) != content:
            self._trace.blame(now, f"{node} has a value for {key} that its owner never wrote")
        seen = (machine.index, machine.epoch, key)
        if self._seen.get(seen, version) > version:
            self._trace.blame(now, f"{node} rolled {key} back to version {version}")
        self._seen[seen] = version


def unequal(swarm: GossipSwarm) -> str:
    """Describe how the tables of the running nodes differ, or return "" if they are equal."""
    hashes = {machine.gossip.table_hash for machine in swarm.up()}
    if len(hashes) > 1:
        return f"{len(hashes)} different tables on {len(swarm.up())} nodes"
    members = {machine.gossip.members_hash for machine in swarm.up()}
    return f"{len(members)} different lists of members" if len(members) > 1 else ""


def untrue(swarm: GossipSwarm, tasks: Tasks) -> str:
    """Describe where a node's view differs from the actual state, or return "" if none does."""
    truth = tasks.all_of(swarm.up())
    for machine in swarm.up():
        if machine.gossip.alive != len(swarm.up()):
            return f"node {machine.index} sees {machine.gossip.alive} of {len(swarm.up())} alive"
        shown = {(e.network_id, e.task_id): e for e in machine.gossip.endpoints()}
        if shown.keys() != truth.keys():
            missing, extra = len(truth.keys() - shown.keys()), len(shown.keys() - truth.keys())
            return f"node {machine.index} lacks {missing} endpoints and shows {extra} too many"
        for key, endpoint in shown.items():
            if endpoint.health != truth[key].health:
                return f"node {machine.index} has a stale value for {key}"
    return ""
