"""The state of a container, as a runtime reports it."""

from dataclasses import dataclass, field

from swarmpy.core.findings.causes import coded
from swarmpy.core.health.check import Schedule
from swarmpy.pb.causes_pb2 import CAUSE_UNHEALTHY
from swarmpy.pb.health_pb2 import CHECK_OBSTACLE_UNSPECIFIED, CheckObstacle
from swarmpy.pb.types_pb2 import PortBinding, Probe


@dataclass(frozen=True, slots=True)
class Exit:
    """How a container exited."""

    code: int
    """0-255; 128 + the signal number if a signal terminated it."""
    oom_killed: bool = False
    error: str = ""
    interrupted: str = ""
    """What stopped a container that did not choose to exit, if its code does not show that."""
    message: bytes = b""
    """The termination message of a Kubernetes pod's container."""


@dataclass(frozen=True, slots=True)
class Listeners:
    """The TCP ports on which a container listens."""

    reachable: frozenset[int] = frozenset()
    """Those on an address that its published ports and routes can lead to."""
    loopback: frozenset[int] = frozenset()
    fallback_port: int = 0  # as in Container


@dataclass(frozen=True, slots=True)
class Container:
    """One container of a task, as the runtime sees it."""

    task_id: str
    container_id: str
    running: bool
    exit: Exit | None = None
    """None unless the container has run and exited."""
    healthy: bool | None = None
    """Whether the health check passes; False while starting, None without a health check."""
    unhealthy: bool = False
    """The health check has used up its retries."""
    health_output: str = ""
    """One line of the last health check's output, if the runtime records it."""
    ports: tuple[PortBinding, ...] = ()
    """The task's port bindings. In a pod, only one container reports them."""
    loopback_targets: tuple[PortBinding, ...] = ()
    """As in `TaskStatus`. Only a container without an `address` reports them."""
    name: str = ""
    """The container's name within its pod; `SANDBOX` for the sandbox."""
    run_id: str = ""
    """Changes on every start; "" before the first."""
    address: str = ""
    """The container's IP address; "" if it is reachable only through its port bindings."""
    pid: int = 0
    """The host pid of a process in the container's network namespace; 0 if unknown."""
    image_digests: tuple[tuple[str, str], ...] = ()
    """(image name in the spec, digest), for images that have a registry digest."""
    warnings: tuple[str, ...] = ()
    """What the engine warned of when it created the container, and what the runtime ignores."""
    stop_grace_s: float = 0.0
    """The grace period it was created with; 0 if the runtime has no record of it."""
    has_anonymous_volumes: bool = False
    memory_kill_ms: int = 0
    """When the kernel last killed a process of this run, which has continued; 0: never."""
    has_own_kernel: bool = False
    """Its OCI runtime may be a sandbox such as gVisor, whose sockets the host does not see."""
    fallback_port: int = 0
    """One of `ports` that may serve routes in place of port 80 (core/routes/fallback_port.py)."""
    image_id: str = ""
    health_probe: Probe | None = field(default=None, compare=False)
    """Its health check as a command that the agent can run, until the check first passes."""
    health_schedule: Schedule | None = field(default=None, compare=False)
    has_check_error: bool = False
    """A disk or engine fault kept its latest health checks from running: its health is unknown."""
    check_obstacle: CheckObstacle.ValueType = CHECK_OBSTACLE_UNSPECIFIED
    """Why its latest health check has given no result of its own."""

    @property
    def unhealthy_reason(self) -> str:
        """The status message for an unhealthy container; "" for any other."""
        output = self.health_output and f": {self.health_output}"
        return coded(CAUSE_UNHEALTHY, f"health check failed{output}") if self.unhealthy else ""
