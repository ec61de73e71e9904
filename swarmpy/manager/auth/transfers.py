"""Which transfer streams a node may open to another node."""

from collections.abc import Callable

from swarmpy.core.storage.standby import transfers as standbys
from swarmpy.core.storage.volumes import transfers as volume_moves
from swarmpy.errors import PermissionDenied
from swarmpy.manager.images.queries import may_fetch
from swarmpy.pb.transfer_pb2 import TransferRequest
from swarmpy.store.view import View

type Rule = Callable[[View, str, str, str], bool]
"""(view, caller's node id, serving node's id, subject) -> whether the stream is allowed."""


def _for_volume_move(view: View, caller_id: str, serving_id: str, subject: str) -> bool:
    volume = view.volumes.find(subject.partition("/")[0])
    return volume_moves.may_read(volume, caller_id, serving_id, subject)


def _for_standby(view: View, caller_id: str, serving_id: str, subject: str) -> bool:
    volume = view.volumes.find(subject.partition("/")[0])
    return standbys.may_receive(volume, caller_id, serving_id, subject)


NODE_RULES: dict[str, Rule] = {
    "image.fetch": may_fetch,
    volume_moves.SOURCE: _for_volume_move,
    standbys.SEND: _for_standby,
}
"""By kind of stream. Only the leader opens the kinds that are not listed."""


def require_transfer_allowed(view: View, caller_id: str, request: TransferRequest) -> None:
    """Raise PermissionDenied unless the stored state gives the caller a need for this stream."""
    rule = NODE_RULES.get(request.kind)
    if rule is None or not rule(view, caller_id, request.node_id, request.subject):
        raise PermissionDenied(
            f"node {caller_id} may not open a {request.kind} transfer of {request.subject} "
            f"to node {request.node_id}"
        )
