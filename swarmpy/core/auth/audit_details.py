"""Says what an audited call does, beyond its verb and objects. No value of a variable is used."""

from collections.abc import Iterator
from typing import Any

from swarmpy.core.model.enums import enum_value_name
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    FollowAction,
    FollowStackRequest,
    RollbackServiceRequest,
    ScaleServiceRequest,
    UpdateNodeRequest,
)
from swarmpy.pb.stack_restore_pb2 import RestoreStackRequest
from swarmpy.pb.stack_variables_pb2 import UpdateStackVariablesRequest
from swarmpy.pb.types_pb2 import Availability, NodeRole
from swarmpy.pb.users_pb2 import AddUserRequest


def details_of(request: Any) -> Iterator[str]:
    """Yield short phrases, such as "rollback to revision 2". The accepted risks come last."""
    match request:
        case DeployStackRequest():
            yield from _deployment(request)
        case RollbackServiceRequest():
            yield _rollback(request.revision)
        case ScaleServiceRequest():
            yield f"scale to {request.replicas}"
        case UpdateStackVariablesRequest():
            yield from (f"set variable {name}" for name in sorted(request.values))
            yield from (f"remove variable {name}" for name in request.remove)
        case RestoreStackRequest():
            yield from _restore(request)
        case FollowStackRequest():
            yield from _git_action(request)
        case UpdateNodeRequest():
            yield from _node_update(request)
        case AddUserRequest() if request.role:
            yield f"role {request.role}"
    yield from (f"accept {item}" for item in getattr(request, "accept", ()))


def _deployment(request: DeployStackRequest) -> Iterator[str]:
    if request.revision:
        yield _rollback(request.revision)
    if request.applies_variables:
        yield "apply the stored variables"
    yield from (f"only service {name}" for name in request.services)


def _rollback(revision: int) -> str:
    return f"rollback to revision {revision}" if revision else "rollback to the previous version"


def _restore(request: RestoreStackRequest) -> Iterator[str]:
    if request.point_id:
        yield f"restore point {request.point_id}"
    if request.source:
        yield f"data of stack {request.source}"
    if request.data_only:
        yield "only the data"


def _git_action(request: FollowStackRequest) -> Iterator[str]:
    yield enum_value_name(FollowAction.DESCRIPTOR, request.action)
    if request.approve:
        yield f"approve commit {request.approve}"
    if request.secrets.variables:
        yield "set variables for commits"
    yield from (f"remove variable {name}" for name in request.unset_variables)


def _node_update(request: UpdateNodeRequest) -> Iterator[str]:
    if request.availability:
        yield f"availability {enum_value_name(Availability.DESCRIPTOR, request.availability)}"
    if request.role:
        yield f"role {enum_value_name(NodeRole.DESCRIPTOR, request.role)}"
