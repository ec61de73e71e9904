"""Where a valid file runs differently than under Compose. The objects are paths of keys."""

from functools import partial

from swarmpy.core.findings.finding import note, warning

_detail = partial(note, verbose=True)

HEALTH_CHECK_ENFORCED = _detail(
    "HealthCheckEnforced",
    "{objects}: a starting container gets no traffic, and an unhealthy one can be replaced",
    "to keep it running, set x-swarmpy.replace_unhealthy: never",
)
PGDATA_OUTSIDE_VOLUME = warning(
    "PgdataOutsideVolume",
    "{objects}: an update or a move creates a new container, without the files in PGDATA",
    "keep them in a volume",
)
NOT_RUN_AGAIN = _detail(
    "NotRunAgain",
    "{objects}: once it has completed, deploying it unchanged does not run it again",
    "run swarmpy service update --force {service}",
)
CONTAINER_NAME_ONLY_DNS = _detail(
    "ContainerNameOnlyDns",
    "{objects}: other services resolve the name, but docker exec does not find it",
    "to name the container too, set x-swarmpy.container_names: true at the top level",
)
AMBIGUOUS_LINK = warning(
    "AmbiguousLink",
    "{objects}: '{alias}' also names {other}, because a link's alias applies to the whole network",
    "give each link its own alias",
)
REPLICA_NAME = warning(
    "ReplicaName",
    "{objects}: '{name}' does not name a single replica",
    "set hostname: {stack}-{other}-{{{{.Task.Slot}}}} on {other}",
)
VIRTUAL_IP = _detail(
    "VirtualIp",
    "{objects}: the name {name} resolves to one virtual IP instead of every replica",
    "to list them, use tasks.{name}",
)
GATEWAY_ADDRESS = warning(
    "GatewayAddress",
    "{objects}: {address} is not the network's gateway here",
    "use {gateway} to reach the node",
)
HOST_GATEWAY_LOOPBACK = warning(
    "HostGatewayLoopback",
    "{objects}: host-gateway does not reach the loopback ports of {other}",
    "connect to the service by name, as in {other}:{port}",
)
HOST_GATEWAY_NODE = warning(
    "HostGatewayNode",
    "{objects}: host-gateway reaches {other} only from the same node",
    "give both the same constraint node.hostname == NAME under deploy.placement.constraints",
)
NESTED_ENGINE_MTU = warning(
    "NestedEngineMtu",
    "{objects}: the network's MTU is lower than the 1500 that a nested engine assumes, so "
    "downloads in its containers can stall",
    "add --mtu=1350 to its command",
)
DOCKER_SOCKET = warning(
    "DockerSocket",
    "{objects}: the Docker socket shows only this node's containers, with Swarm's names and "
    "labels instead of Compose's, and the swarm replaces any that a tool stops",
    "use the tool's Swarm mode",
)
FILE_MODE = warning(
    "FileMode",
    "{objects}: {target} belongs to root with mode 0444, not {mode} as its source file",
    "set mode, and uid if the container does not run as root",
)
FILE_UNREADABLE = warning(
    "FileUnreadable",
    "{objects}: user {user} cannot read {target}, which has the owner {owner} and mode {mode}",
    "in its entry, set uid to the user's numeric ID, with a mode such as 0400",
)
INLINE_FILE_READ_ONLY = _detail(
    "InlineFileReadOnly",
    "{objects}: {target} is read-only, so not even root can edit it or change its owner",
    "give it another target, and copy it when the container starts",
)
GPU_NOT_SHARED = warning(
    "GpuNotShared",
    "{objects}: GPUs are reserved for one task, so the service cannot share those of {other}",
    "to share them, use runtime: nvidia instead",
)
HARD_RESERVATION = _detail(
    "HardReservation",
    "{objects}: is not a soft limit: the task waits for a node with that much unreserved memory",
    "lower it if the task stays pending",
)
