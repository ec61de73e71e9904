"""Collects the state from which core/storage/what_if.py predicts the loss of a node."""

from functools import partial

from swarmpy.core.storage.backups.repositories import local_path
from swarmpy.core.storage.survey import Survey
from swarmpy.core.storage.what_if import LossState, what_if
from swarmpy.manager.api.lookup import find_node
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.health.snapshot import take_snapshot
from swarmpy.manager.storage.users import all_workloads, workloads_mounting
from swarmpy.manager.storage.volumes.controllers import cluster_state
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.what_if_pb2 import NodeLoss, NodeWhatIfRequest
from swarmpy.store.view import View


async def predict_loss(
    ctx: ManagerContext, broker: StorageBroker, request: NodeWhatIfRequest
) -> NodeLoss:
    """Raises NotFound or Ambiguous."""
    paths = {local_path(row.access.location) for row in (await ctx.read()).repositories} - {""}
    survey = Survey(unasked=paths)
    if paths:
        await broker.complete(survey)
    snapshot = take_snapshot(ctx)
    view = snapshot.view
    state = LossState(
        cluster_state(view, snapshot.now_ms),
        snapshot.managers,
        snapshot.reachable,
        all_workloads(view),
        partial(workloads_mounting, view),
        list(view.repositories),
        list(ctx.store.view.pushed_images),
        survey,
    )
    node = _find_lost_node(view, request.node)
    planned = [find_node(view, one) for one in request.planned]
    return await ctx.executor(
        partial(what_if, node, state, planned, move_volumes=request.move_volumes)
    )


def _find_lost_node(view: View, reference: str) -> Node:
    """A recovery continues after the removal of its node, for as long as volumes refer to that."""
    if reference not in view.nodes and view.volumes.by("node_id", reference):
        former = (node for node in view.cluster.former_nodes if node.id == reference)
        return next(former, Node(id=reference))
    return find_node(view, reference)
