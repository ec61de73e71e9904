"""The note about a container that a trial has replaced, with the files outside its volumes."""

from collections.abc import Iterable, Iterator

from swarmpy.core.model.events import node_name, task_name
from swarmpy.core.model.task import is_serving
from swarmpy.core.orchestrator.kept_containers import keeps_containers, set_aside_text
from swarmpy.pb.monitoring_pb2 import HealthProblem
from swarmpy.pb.objects_pb2 import Service
from swarmpy.store.view import View


def container_notes(view: View, services: Iterable[Service]) -> Iterator[HealthProblem]:
    """Yield a note for each task that serves without the files of an earlier container."""
    for service in filter(keeps_containers, services):
        for task in view.tasks.by("service_id", service.id):
            if task.HasField("set_aside") and is_serving(task):
                kept = task.set_aside
                where = node_name(view.nodes.find(kept.node_id), kept.node_id)
                yield HealthProblem(
                    reason="ContainerReplaced",
                    kind="service",
                    id=service.id,
                    name=service.spec.name,
                    namespace=task.stack_name,
                    cause=f"{task_name(task)} has a new container, because the old one did not "
                    f"work again; {set_aside_text(task)}, until the next update",
                    remedy=f"to get them, on {where}: docker cp {kept.container_id[:12]}:PATH .",
                )
