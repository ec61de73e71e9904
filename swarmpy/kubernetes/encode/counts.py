"""The pod counts in the status of workloads and Jobs.

They deliberately differ from core/status/replicas.py where Kubernetes does:

- They count pods and not slots, so two pods that share a slot during an update count twice.
- The desired number is the one in the spec, including replicas that have completed.
- A Job's active pods include those that are being stopped.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from swarmpy.core.model.task import has_failed, is_live, is_unstarted_pod, is_up, should_run
from swarmpy.core.status.replicas import Replicas
from swarmpy.kubernetes.encode.cluster import ClusterView
from swarmpy.pb.objects_pb2 import Node, Service


@dataclass(frozen=True, slots=True)
class ReplicaCounts:
    desired: int
    total: int
    """Tasks whose desired state is running."""
    ready: int
    updated: int
    """Tasks that have the current spec version."""

    @classmethod
    def of(cls, swarm: ClusterView, service: Service) -> ReplicaCounts:
        replicas = _replicas(swarm, service)
        tasks = list(filter(should_run, replicas.tasks))
        return cls(
            desired=replicas.size,
            total=len(tasks),
            ready=sum(is_up(task, swarm.node(task.node_id)) for task in tasks),
            updated=sum(task.spec_version == service.spec_version for task in tasks),
        )


def job_counts(swarm: ClusterView, service: Service) -> dict[str, int]:
    """Return the counts in a Job's status."""
    replicas = _replicas(swarm, service)
    return {
        "active": sum(map(is_live, replicas.all_tasks)),
        "ready": replicas.ready,
        "succeeded": replicas.completed,
        "failed": sum(has_failed(one) and not is_unstarted_pod(one) for one in replicas.all_tasks),
    }


def _replicas(swarm: ClusterView, service: Service) -> Replicas:
    return Replicas(service, swarm.tasks_of(service.id), _Nodes(swarm))


class _Nodes(Mapping[str, Node]):
    """The nodes by id. They are read through the view, which records what an object depends on."""

    def __init__(self, swarm: ClusterView) -> None:
        self._swarm = swarm

    def __getitem__(self, node_id: str) -> Node:
        if (node := self._swarm.node(node_id)) is None:
            raise KeyError(node_id)
        return node

    def __iter__(self) -> Iterator[str]:
        return (node.id for node in self._swarm.rows("nodes"))

    def __len__(self) -> int:
        return len(self._swarm.rows("nodes"))
