"""Notes what would not serve after a reboot without a leader, because secrets are not stored."""

from collections.abc import Callable, Iterator

from swarmpy.core.container.restarts.offline_start import stores_secrets
from swarmpy.core.model.file_versions import secret_references
from swarmpy.core.model.service import runs_once
from swarmpy.core.model.task import should_run
from swarmpy.core.routes.role import is_ingress_node
from swarmpy.manager.queries.selectors import cluster_settings
from swarmpy.pb.monitoring_pb2 import HealthProblem
from swarmpy.pb.objects_pb2 import Service
from swarmpy.store.view import View

MAX_NAMES = 10


def unstored_secrets_note(
    view: View, may_read: Callable[[Service], bool]
) -> Iterator[HealthProblem]:
    settings = cluster_settings(view)
    nodes = [node for node in view.nodes if not stores_secrets(settings, node)]
    tasks = (task for node in nodes for task in view.tasks.by("node_id", node.id))
    ids = {task.service_id for task in tasks if should_run(task)}
    names = sorted(
        service.spec.name
        for service in filter(None, map(view.services.find, ids))
        if _needs_secrets(service) and not runs_once(service) and may_read(service)
    )
    if len(names) > MAX_NAMES:
        names[MAX_NAMES:] = [f"{len(names) - MAX_NAMES} more services"]
    if any(map(is_ingress_node, nodes)) and any(one.spec.HasField("tls") for one in view.routes):
        names.append("HTTPS")
    if names:
        yield HealthProblem(
            reason="SecretsNotStored",
            kind="cluster",
            name="swarm",
            cause=f"after a reboot without a leader, {', '.join(names)} would not start, because "
            f"{'nodes' if settings.autolock else 'workers'} do not store secrets and project files",
            remedy="autolock prevents that; run swarmpy unlock on each manager after its reboot"
            if settings.autolock
            else "swarmpy cluster update --store-secrets",
        )


def _needs_secrets(service: Service) -> bool:
    task = service.spec.task
    return task.HasField("service_account") or any(secret_references(task, delivered=False))
