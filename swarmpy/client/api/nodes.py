"""Client methods for nodes and join tokens."""

from collections.abc import Mapping, Sequence

from swarmpy.client.api.calls import Calls
from swarmpy.pb.control_pb2 import (
    CreateTokenRequest,
    CreateTokenResponse,
    ExplainNetworkRequest,
    ExplainNetworkResponse,
    GetClusterRequest,
    GetNodeRequest,
    ListNodesRequest,
    ListNodesResponse,
    ListTokensRequest,
    RebalanceRequest,
    RemoveNodeRequest,
    RevokeTokenRequest,
    TaskMove,
    UpdateNodeRequest,
)
from swarmpy.pb.objects_pb2 import Cluster, JoinToken, Node
from swarmpy.pb.reboot_pb2 import AdvanceRebootRequest, AdvanceRebootResponse
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_UNSPECIFIED,
    NODE_ROLE_UNSPECIFIED,
    NODE_ROLE_WORKER,
    Availability,
    MaintenanceWindow,
    NodeRole,
    Taint,
)
from swarmpy.pb.what_if_pb2 import NodeLoss, NodeWhatIfRequest


class NodeCalls(Calls):
    """A node is referenced by ID, unique ID prefix or hostname."""

    async def cluster(self) -> Cluster:
        """Return the cluster object: the swarm's ID, settings and CA certificate."""
        return await self.connection.read(lambda c: c.GetCluster, GetClusterRequest())

    async def nodes(self) -> ListNodesResponse:
        """List all nodes, with the leader and the reachable managers."""
        return await self.connection.read(lambda c: c.ListNodes, ListNodesRequest())

    async def explain_network(self) -> ExplainNetworkResponse:
        """Have every node probe all others, and return the results. Takes a few seconds."""
        return await self.connection.read(lambda c: c.ExplainNetwork, ExplainNetworkRequest())

    async def node(self, ref: str) -> Node:
        """Return one node. Raises NotFound or Ambiguous."""
        return await self.connection.read(lambda c: c.GetNode, GetNodeRequest(node=ref))

    async def node_what_if(
        self, ref: str, *, planned: Sequence[str] = (), move_volumes: bool = False
    ) -> NodeLoss:
        """Return what the loss of a node would cost now, and the commands that recover from it.

        With `planned`, its `drain` is that of all these nodes, and it has the cost of a `reboot`.
        Both assume that every volume moves if `move_volumes` is set.

        Raises:
            NotFound, Ambiguous: `ref` does not name one node.
            WrongState: a manager runs a version that cannot tell.
        """
        request = NodeWhatIfRequest(node=ref, planned=planned, move_volumes=move_volumes)
        return await self.connection.read(lambda c: c.NodeWhatIf, request)

    async def advance_reboot(self, request: AdvanceRebootRequest) -> AdvanceRebootResponse:
        """Enter or continue a phase of a planned reboot. Repeat the call until nothing is awaited.

        The caller reboots the host, as `swarmpy machine reboot` does over SSH.
        """
        return await self.connection.write(lambda c: c.AdvanceReboot, request)

    async def update_node(
        self,
        ref: str,
        *,
        availability: Availability.ValueType = AVAILABILITY_UNSPECIFIED,
        role: NodeRole.ValueType = NODE_ROLE_UNSPECIFIED,
        labels_add: Mapping[str, str] | None = None,
        labels_remove: Sequence[str] = (),
        public_address: str | None = None,
    ) -> Node:
        """Update only the given fields, and return the updated node."""
        request = UpdateNodeRequest(
            node=ref,
            availability=availability,
            role=role,
            labels_add=labels_add or {},
            labels_remove=labels_remove,
            public_address=public_address,
        )
        return await self.connection.write(lambda c: c.UpdateNode, request)

    async def taint_node(
        self, ref: str, *, add: Sequence[Taint] = (), remove: Sequence[str] = ()
    ) -> Node:
        """Add taints, remove those with the keys in `remove`, and return the updated node."""
        request = UpdateNodeRequest(node=ref, taints_add=add, taints_remove=remove)
        return await self.connection.write(lambda c: c.UpdateNode, request)

    async def maintain_node(self, ref: str, starts_at_ms: int, ends_at_ms: int) -> Node:
        """Set a maintenance window, in ms since the Unix epoch, during which the node is drained.

        Pass 0 for both times to clear it.
        """
        window = MaintenanceWindow(starts_at_ms=starts_at_ms, ends_at_ms=ends_at_ms)
        request = UpdateNodeRequest(node=ref, maintenance=window)
        return await self.connection.write(lambda c: c.UpdateNode, request)

    async def rebalance(self, *, dry_run: bool = False, most: int = 0) -> list[TaskMove]:
        """Move up to `most` tasks to spread services more evenly, and return the moves.

        Tasks move as fast as their services' disruption budgets allow. A dry run moves none.
        """
        request = RebalanceRequest(dry_run=dry_run, most=most)
        response = await self.connection.write(lambda c: c.Rebalance, request)
        return list(response.moves)

    async def remove_node(self, ref: str, *, force: bool = False) -> None:
        """Remove a node. Without `force`, the node must be down."""
        request = RemoveNodeRequest(node=ref, force=force)
        await self.connection.write(lambda c: c.RemoveNode, request)

    async def create_token(
        self,
        role: NodeRole.ValueType = NODE_ROLE_WORKER,
        *,
        ttl_s: float = 3600.0,
        uses: int = 1,
        node: str = "",
    ) -> CreateTokenResponse:
        """Create a join token. Its `secret` is returned only once.

        With `node` (ID, ID prefix or hostname) the token only restores that existing node, through
        `swarmpy rejoin`. The node keeps its role, whatever `role` is.

        Raises:
            NotFound: the node does not exist.
        """
        request = CreateTokenRequest(role=role, ttl_s=ttl_s, uses=uses, node=node)
        return await self.connection.write(lambda c: c.CreateToken, request)

    async def tokens(self) -> list[JoinToken]:
        """List join tokens, without their secrets."""
        response = await self.connection.read(lambda c: c.ListTokens, ListTokensRequest())
        return list(response.tokens)

    async def revoke_token(self, token_id: str) -> None:
        """Revoke a join token. Raises NotFound."""
        await self.connection.write(lambda c: c.RevokeToken, RevokeTokenRequest(id=token_id))
