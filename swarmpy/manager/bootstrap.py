"""Creates a new swarm: its Cluster object and its first Node, in one transaction."""

from swarmpy.core.allocator.subnets import DEFAULT_POOLS
from swarmpy.core.auth.pod_security import BASELINE
from swarmpy.core.cluster.keyring import first_ring
from swarmpy.core.cluster.settings import merge_settings
from swarmpy.errors import WrongState
from swarmpy.manager.auth.join import CERTIFICATE_TTL_S
from swarmpy.manager.context import HEARTBEAT_S
from swarmpy.pb.dispatcher_pb2 import Hello
from swarmpy.pb.objects_pb2 import Cluster, Node, NodeStatus
from swarmpy.pb.specs_pb2 import ClusterSpec, NodeSpec
from swarmpy.pb.types_pb2 import AVAILABILITY_ACTIVE, NODE_ROLE_MANAGER, NODE_STATE_UNKNOWN
from swarmpy.security.certificates import Authority
from swarmpy.store.store import Store

DEFAULT_SPEC = ClusterSpec(
    heartbeat_s=HEARTBEAT_S,
    task_history=5,
    node_certificate_ttl_s=CERTIFICATE_TTL_S,
    address_pools=DEFAULT_POOLS,
    gossip_profile="default",
    store_secrets=True,
    default_pod_security=BASELINE,
)


async def bootstrap_cluster(  # noqa: PLR0913  the initial cluster state
    store: Store,
    authority: Authority,
    *,
    cluster_id: str,
    node_id: str,
    hello: Hello,
    gossip_key: bytes,
    now_ms: int,
    unlock_key: bytes = b"",
    settings: ClusterSpec | None = None,
) -> None:
    """Write the initial state of a swarm. Its only member must already be the leader.

    `hello` describes the first node, and its `manager` field must be set. An `unlock_key` enables
    autolock.

    Raises:
        WrongState: the store already holds a swarm.
        Unavailable: as for any write.
    """
    assert hello.HasField("manager"), "the first node is a manager"
    if len(store.view.clusters):
        raise WrongState(
            "this node already belongs to a swarm",
            remedy="start it with swarmpy start; swarmpy leave --force deletes its swarm state",
        )
    cluster = Cluster(
        id=cluster_id,
        spec=DEFAULT_SPEC,
        ca_certificate_pem=authority.ca_certificate_pem,
        ca_key_pem=authority.ca_key_pem,
        unlock_key=unlock_key,
        gossip_keys=first_ring(gossip_key, now_ms),
    )
    cluster.spec.autolock = bool(unlock_key)
    if settings is not None:
        merge_settings(cluster.spec, settings)
    node = Node(
        id=node_id,
        spec=NodeSpec(role=NODE_ROLE_MANAGER, availability=AVAILABILITY_ACTIVE),
        description=hello.description,
        status=NodeStatus(
            state=NODE_STATE_UNKNOWN,
            message="waiting for the agent to connect",
            address=hello.address,
        ),
        role=NODE_ROLE_MANAGER,
        manager=hello.manager,
    )
    async with store.update() as tx:
        tx.clusters.create(cluster)
        tx.nodes.create(node)
