"""The SDK's types for waits."""

from dataclasses import dataclass

from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.git_pb2 import GitCommit


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of `wait_outcome`. It is true only if the change has succeeded.

    `state` is "succeeded", "failed", "superseded", or "in progress" if a stopped service must
    start first. A commit can also be "held" for an approval, or "rejected".
    """

    state: str
    findings: list[Finding]
    message: str = ""
    remedy: str = ""
    commit: GitCommit | None = None

    def __bool__(self) -> bool:
        return self.state == "succeeded"
