"""Findings of the commands that drain, stop or remove a node."""

from swarmpy.core.findings.finding import note, warning

DRAIN_LEAVES_PATH = warning(
    "DrainLeavesPath",
    "{object} exists only on {node}: its tasks wait until the node is active again",
    "or copy it to the same path on another node once they have stopped, and run swarmpy volume "
    "reattach PATH NODE",
)
DRAIN_CANNOT_MOVE = warning(
    "DrainCannotMove",
    "these volumes stay on {node} until their tasks can run on another node: {objects}",
    "swarmpy status shows the cause",
)
DRAIN_STARTS_EMPTY = warning(
    "DrainStartsEmpty",
    "volume {object} stays on {node}: on another node, {services} will start with an empty volume",
)
DRAIN_LEAVES_UNUSED_VOLUMES = warning(
    "DrainLeavesUnusedVolumes",
    "these volumes stay on {node}, because nothing mounts them: {objects}",
)
DRAIN_LEAVES_VOLUME = warning(
    "DrainLeavesVolume", "volume {object} exists only on {node}{tasks_text}"
)
OLD_HOSTS_MUST_STAY_OFF = warning(
    "OldHostsMustStayOff",
    "{objects} must stay off, or be able to reach this swarm: an isolated host does not know of "
    "this recovery, and starts its last tasks again after a reboot",
)
OLD_MANAGERS_MUST_STAY_OFF = warning(
    "OldManagersMustStayOff",
    "the former managers must stay off: one that returns stops its tasks only if it reaches a "
    "node that it knew and that is now in this swarm; otherwise both swarms write to their own "
    "copies of the data",
)
REMOVED_NODE_NEEDS_FAILOVER = warning(
    "RemovedNodeNeedsFailover",
    "the current data of volume {object} is on {node}; its tasks wait until that host joins "
    "again, or start on the standby copy; swarmpy status shows the steps",
)
REMOVED_NODE_NEEDS_RESTORE = warning(
    "RemovedNodeNeedsRestore",
    "the current data of volume {object} is on {node}; its tasks wait until that host joins "
    "again, or for its backup; swarmpy status shows the steps",
)
REMOVED_NODE_HAS_ONLY_COPY = warning(
    "RemovedNodeHasOnlyCopy",
    "the only copy of volume {object} is on {node}; its tasks wait until that host joins again, "
    "or for: swarmpy volume restore {object} FILE",
)
REMOVED_NODE_KEEPS_COPY = warning(
    "RemovedNodeKeepsCopy", "a copy of volume {object} stays on {node}"
)
NODE_NEEDED_FOR_QUORUM = warning(
    "NodeNeededForQuorum",
    "without {object} the swarm has no quorum: no task is replaced or fails over",
)
TWO_MANAGERS = warning(
    "TwoManagers", "with two managers, the swarm needs both to accept changes; add a third"
)
NO_OTHER_NODE = warning("NoOtherNode", "no other node can run {objects}")
NAME_RESOLVES_TO_ONE_NODE = warning(
    "NameResolvesToOneNode",
    "the DNS records of {objects} lead only to {node}: without that host, visitors get no response",
    "point them at an address that survives it; see docs/guides/ingress-failover.md",
)
ONLY_COPY_ON_NODE = note(
    "OnlyCopyOnNode",
    "no copy of {objects} exists outside {node}",
    "see swarmpy node what-if {argument_text}",
)
HOST_MATCHES_LOST_NODE = warning(
    "HostMatchesLostNode",
    "this host has the name or address of the lost node {object}, but has not taken its place",
    "to give it that node's role and data, run {command}",
)
MACHINE_KEEPS_VOLUMES = warning(
    "MachineKeepsVolumes", "the data of these volumes stays on {object}: {volumes}"
)
MACHINE_KEEPS_PATHS = warning(
    "MachineKeepsPaths", "these sources of bind mounts stay on {object}: {paths}"
)
