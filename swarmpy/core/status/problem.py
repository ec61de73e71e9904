"""A problem: something that needs an operator. findings/catalogue/status.py lists the reasons."""

from typing import NamedTuple

from swarmpy.pb.monitoring_pb2 import Severity


class Problem(NamedTuple):
    """A problem, without the object that has it."""

    severity: Severity.ValueType
    reason: str
    cause: str
    remedy: str
