"""The reasons why a node is not ready. Scripts match on them; see docs/operations/recovery.md."""

from enum import StrEnum

from swarmpy.pb.local_pb2 import NodeCondition
from swarmpy.pb.objects_pb2 import NodeFault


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
    MANAGER_STATE_DAMAGED = "ManagerStateDamaged"
    MANAGER_SUPERSEDED = "ManagerSuperseded"
    INVALID_CONFIGURATION = "InvalidConfiguration"
    DAMAGED_FILE = "DamagedFile"
    DISK_FULL = "DiskFull"
    SLOW_DISK = "SlowDisk"


def from_fault(fault: NodeFault) -> NodeCondition:
    """A slow disk may recover, and a running agent rebuilds a damaged file once it has a leader."""
    reason = Reason(fault.reason)
    may_clear = reason in {Reason.SLOW_DISK, Reason.DAMAGED_FILE}
    return condition(reason, fault.cause, fault.remedy, needs_operator=not may_clear)


def condition(
    reason: Reason, message: str, remedy: str = "", *, needs_operator: bool = False
) -> NodeCondition:
    return NodeCondition(
        reason=reason.value, message=message, remedy=remedy, needs_operator=needs_operator
    )
