"""Findings about where data is, and about mounts that lose sight of it."""

from swarmpy.core.findings.finding import note, risk, warning

STARTS_EMPTY = risk(
    "StartsEmpty",
    "{path} of {object} {effect_text}; its earlier data stays in {place_text}",
    "to keep using that, {remedy_text}",
    meaning="A mount starts empty or on other data. Its earlier data stays where it was.",
)
DATA_HIDDEN = risk(
    "DataHidden",
    "{path} of {object} starts on other data, or empty: {source_text}; the files that were at "
    "that path stay in {place_text}",
    "to keep using them, remove the new mount and copy them first",
    meaning="A new mount hides the files that a service had at that path.",
    code="StartsEmpty",
)
MOUNT_MOVED = risk(
    "MountMoved",
    "{object} no longer finds its data at {path}, because {previous} is now mounted at {target}",
    "unless the new version looks there, mount it as before",
)
DATA_DIRECTORY_CHANGED = risk(
    "DataDirectoryChanged",
    "{object} starts empty or on other data, because {setting} no longer points to {path}; its "
    "earlier data stays in {previous}",
    "to keep using that, restore the setting, or stop the service, move the files, and then "
    "accept this risk",
)
INITIAL_PASSWORD_CHANGED = risk(
    "InitialPasswordChanged",
    "{variable} of {object} changes, but an existing database keeps its password, so clients with "
    "the new one cannot log in",
    "restore the value, or change the password in the database too",
)
CONCURRENT_WRITERS = risk(
    "ConcurrentWriters",
    "several tasks of {object} can write to {source} at {path} at once, which corrupts a database",
    "{remedy_text}; or, if it holds only plain files such as uploads, mark it as files in "
    "x-swarmpy.data",
    meaning="Replicas or start-first updates let several tasks write to a database, or to data "
    "that had one writer.",
)
SECOND_SERVICE_WRITES = risk(
    "SecondServiceWrites",
    "{object} and {service} run the same program, and would both write to {source} at {path}, "
    "which corrupts a database",
    "give {object} a volume of its own; or, if it holds only plain files such as uploads, mark it "
    "as files in x-swarmpy.data",
    code="ConcurrentWriters",
)
ANONYMOUS_DATA_LEFT = risk(
    "AnonymousDataLeft",
    "{path} of {object} starts empty, or on other data{condition_text}; the data of its anonymous "
    "volume stays in volume {volume}{nodes_text}",
    "to keep using that, mount a volume with `external: true` and `name: {volume}`",
    meaning="A path may no longer have its anonymous volume. That volume is kept.",
    code="StartsEmpty",
)
SUCCESSOR_STARTS_EMPTY = risk(
    "SuccessorStartsEmpty",
    "if {successors_text} replaces {predecessor}, {path} starts empty; the data of its anonymous "
    "volume stays in volume {volume}{nodes_text}",
    "to keep using that, mount a volume with `external: true` and `name: {volume}`",
    code="StartsEmpty",
)
REMOVED_WITH_DATA = risk(
    "RemovedWithData",
    "{object} is removed; its data at {path} stays in {place_text}, which no service uses",
    meaning="A service is removed, and nothing uses its volume or directory afterwards. The data "
    "is kept.",
)
EARLIER_DATA_UNUSED = risk(
    "EarlierDataUnused",
    "{mounts_text} may start empty or on older data, while the stack's earlier data stays in "
    "{place_text}, which nothing mounts",
    "to keep using that, {remedy_text}",
    meaning="New mounts may start empty, while nothing mounts the stack's earlier data.",
    code="StartsEmpty",
)
UPDATE_STARTS_EMPTY = risk(
    "UpdateStartsEmpty",
    "{path} of {object} starts empty in the canary, because the old task still uses its "
    "anonymous volume; that data stays in volume {volume}{nodes_text}",
    "to keep using it, remove the canary, or mount a volume with `external: true` and "
    "`name: {volume}`",
    code="StartsEmpty",
)
STOPS_FIRST_FOR_DATA = note(
    "StopsFirstForData",
    "{object} stops first despite start-first, because its new task needs the "
    "anonymous volume at {path}; requests to it wait or fail meanwhile",
    "if it needs no file there, mark that path as disposable in x-swarmpy.data",
)
ANONYMOUS_VOLUME = note(
    "AnonymousVolume",
    "{object} keeps {paths} in an anonymous volume: if a replica's node is down, drained or unable "
    "to run it, it starts on another node without that data",
    "use a named volume, or mark it as disposable in x-swarmpy.data",
)
OVERLAPPING_RUN_STARTS_EMPTY = warning(
    "OverlappingRunStartsEmpty",
    "{paths} of {object} starts empty in a run that overlaps another, and later runs have the "
    "data of only one of them",
    "set concurrency: forbid, or use a named volume",
)
EXTERNAL_VOLUME_MISSING = risk(
    "ExternalVolumeMissing",
    "no node has the external volume {object}, so it starts empty",
    "check its name",
    code="StartsEmpty",
)
DATA_POLICY_IGNORED = warning(
    "DataPolicyIgnored", "x-swarmpy.data has no effect on volume {objects}, whose scope binds it"
)
VOLUME_MOVES = note("VolumeMoves", "volume {object} moves away from {nodes_text}, with {services}")
VOLUME_BOUND = note(
    "VolumeBound", "volume {object} is bound to {nodes_text}; {services} will run there"
)
REPLICAS_SHARE_NODE = note(
    "ReplicasShareNode",
    "volume {object} is bound to {nodes_text}; all replicas of {services} will run there",
    "for a copy on each node, add x-swarmpy: {{scope: node}} to the volume",
)
VOLUME_PER_NODE = note(
    "VolumePerNode",
    "volume {object} has a separate copy on each node that runs {services}{reason_text}",
)
VOLUME_SPLIT = risk(
    "VolumeSplit",
    "volume {object} has a separate copy on each node that runs {services}{reason_text}",
    "set its x-swarmpy.scope to pinned for a single copy, or to node to confirm this",
    code="StartsEmpty",
)
OUTSIDE_WRITER = risk(
    "OutsideWriter",
    "container {container} on {node}, which is not a task, still writes to {object}; "
    "both will write at once, unless you stop it",
    code="ConcurrentWriters",
)
NODES_NOT_SURVEYED = warning(
    "NodesNotSurveyed",
    "cannot tell whether {nodes} already has data of {source_text}; any there is not used",
)
PATH_SHARED = note(
    "PathShared",
    "{path_text} is the same on every node, so {objects} can run anywhere",
    meaning="A host path is the same on every node, so its services can run anywhere.",
)
PATH_SPLIT = risk(
    "PathSplit",
    "{path_text} has a separate copy on each node that runs {objects}, because {reason_text}; a "
    "task that changes its node finds other data",
    "to accept that, mark it as disposable in x-swarmpy.data",
    meaning="Each node has its own copy of a host path, so a task that moves finds other data.",
    code="StartsEmpty",
)
PATH_DATA_ELSEWHERE = risk(
    "PathDataElsewhere",
    "{objects} gets a separate copy of {path_text}; the data that other or earlier services wrote "
    "there stays on {nodes}",
    "to use that, let it run on that node",
    code="StartsEmpty",
)
PATH_BOUND = note(
    "PathBound",
    "{path_text} is kept on {nodes_text}; {objects} will run there, and wait for that node",
    meaning="A host path's data is on one node, and its services run there.",
)
PATH_NOT_SHARED = risk(
    "PathNotShared",
    "{objects} and {others} each see a separate copy of {path_text}, because they are not on one "
    "node",
    "to share it, constrain them to the node that has the data",
    code="StartsEmpty",
)
PATH_AWAITS_RESTART = warning(
    "PathAwaitsRestart",
    "{object} sees a separate copy of {path_text} until it restarts on {nodes}",
    "if this deployment does not change it: swarmpy service update --force {object}",
)
PATH_NOT_BOUND = risk(
    "PathNotBound",
    "{object} can start on another node and find other data in {path}, because {reason_text}",
    "constrain it to one node",
    code="StartsEmpty",
)
PATH_OF_OTHER_STACK = note("PathOfOtherStack", "{objects} and stack {stack} share {path}")
VOLUME_KEPT = note(
    "VolumeKept",
    "volume {object} stays on {nodes}",
    "for Docker Compose there, declare it under volumes as {key}: {{external: true, name: {name}}}",
)
VOLUME_KEPT_IN_POOL = note(
    "VolumeKeptInPool",
    "volume {object} is in a storage pool that only SwarmPy mounts after a reboot",
    "to leave SwarmPy, use a copy instead: docker run --rm -v {name}:/from -v {name}-copy:/to "
    "busybox cp -a /from/. /to",
)
ANONYMOUS_VOLUME_KEPT = note(
    "AnonymousVolumeKept",
    "anonymous volume {objects} stays on {node}, unless it is empty",
    "for Docker Compose there, mount a volume declared as {{external: true, name: {name}}}",
)
DATA_NOT_BOUND = warning(
    "DataNotBound",
    "each node has a separate copy of {sources}, so a task of {object} that moves finds other "
    "data or none",
    "constrain it to one node, or use swarmpy stack deploy",
)
NAMESPACE_VOLUMES_KEPT = warning(
    "NamespaceVolumesKept",
    "keeping these volumes and their data, because they are not claims: {objects}",
    "to delete one with its data: swarmpy volume rm NAME",
)
SLOT_VOLUMES_DELETED = note(
    "SlotVolumesDeleted",
    "the retention policy deletes these volumes and their data with their replicas: {objects}",
)
STACK_MAY_BE_RENAMED = warning(
    "StackMayBeRenamed",
    "{object} is a new stack with its own volumes; if its directory was called {others}, the data "
    "stays in that stack's volumes",
    "to keep using it, add `name: {name}` to the Compose file",
)
