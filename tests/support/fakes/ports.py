"""Port allocation for the fake runtime: host-mode ports as requested, others sequentially."""

from itertools import count

from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import PUBLISH_MODE_HOST, PortBinding

FIRST_PORT = 32768


def loopback_targets(task: Task) -> tuple[PortBinding, ...]:
    """Return the targets of a task's loopback ports. The task's id serves as its address."""
    keys = dict.fromkeys((one.port.protocol, one.port.target) for one in task.loopback_ports)
    return tuple(PortBinding(protocol=key[0], target=key[1], address=task.id) for key in keys)


class FakePorts:
    """Allocates host ports and never reuses a dynamic one."""

    def __init__(self) -> None:
        self._next = count(FIRST_PORT)

    def bind(self, task: Task) -> tuple[PortBinding, ...]:
        """Return the host binding for each of the task's ports."""
        return tuple(
            PortBinding(
                protocol=port.protocol,
                target=port.target,
                host_port=port.published if port.mode == PUBLISH_MODE_HOST else next(self._next),
            )
            for port in task.ports
        )
