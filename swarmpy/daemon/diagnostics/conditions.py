"""The reasons why a node is not ready. Scripts match on them; see docs/operations/recovery.md."""

from __future__ import annotations

from enum import StrEnum

from swarmpy.pb.local_pb2 import NodeCondition


class Reason(StrEnum):
    STARTING = "Starting"
    STOPPED = "Stopped"
    UNRESPONSIVE = "Unresponsive"
    LOCKED = "Locked"
    ADDRESS_CHANGED = "AddressChanged"
    CERTIFICATE_INVALID = "CertificateInvalid"
    ENGINE_UNAVAILABLE = "EngineUnavailable"
    NO_LEADER = "NoLeader"
    NOT_IN_QUORUM = "NotInQuorum"
    MANAGER_UNREACHABLE = "ManagerUnreachable"
    SESSION_REFUSED = "SessionRefused"
    TASKS_HELD_BACK = "TasksHeldBack"


def condition(
    reason: Reason, message: str, remedy: str = "", *, needs_operator: bool = False
) -> NodeCondition:
    return NodeCondition(
        reason=reason.value, message=message, remedy=remedy, needs_operator=needs_operator
    )
