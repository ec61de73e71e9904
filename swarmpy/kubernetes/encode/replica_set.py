"""ReplicaSets: those that were asked for, and one for each template of a Deployment.

Between a Deployment and its pods nothing is stored: what its revisions say, it has or had a
ReplicaSet for, and several revisions with the same template share one.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from swarmpy.core.model.kind import DEPLOYMENT
from swarmpy.core.model.service import size_of
from swarmpy.core.model.task import is_ready, wants_to_run
from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.metadata import metadata, owner_reference
from swarmpy.kubernetes.encode.owner import replica_set_id
from swarmpy.kubernetes.encode.template import Template
from swarmpy.kubernetes.encode.workload import REVISION, each, replicated, services_of
from swarmpy.pb.objects_pb2 import Revision, Service

_asked_for = each("ReplicaSet", replicated)


def replica_sets(swarm: Swarm) -> Iterator[Object]:
    yield from _asked_for(swarm)
    revisions: defaultdict[str, list[Revision]] = defaultdict(list)
    for revision in swarm.rows("revisions"):
        revisions[revision.service_id].append(revision)
    for service in services_of(swarm, DEPLOYMENT):
        newest: dict[str, tuple[Template, Revision]] = {}
        for revision in sorted(revisions[service.id], key=lambda one: one.number):
            made_like = swarm.made_like(service, revision.spec.task)
            newest[made_like.hash] = made_like, revision
        for made_like, revision in newest.values():
            yield _of_deployment(swarm, service, made_like, revision)


def _of_deployment(
    swarm: Swarm, service: Service, made_like: Template, revision: Revision
) -> Object:
    tasks = [
        task
        for task in swarm.tasks_of(service.id)
        if wants_to_run(task) and swarm.template(task).hash == made_like.hash
    ]
    ready = sum(map(is_ready, tasks))
    is_newest = swarm.template(service).hash == made_like.hash
    name = swarm.name(service.spec.name, service.stack_id)
    labels = {**made_like.labels, "pod-template-hash": made_like.hash}
    about = metadata(
        revision,
        f"{name}-{made_like.hash}",
        namespace=swarm.namespace(service.stack_id),
        labels=labels,
        annotations={REVISION: str(revision.number)},
        owner=owner_reference("apps/v1", DEPLOYMENT, name, service.id),
    )
    about["uid"] = replica_set_id(service, made_like.hash)
    return {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": about,
        "spec": {
            "replicas": (size_of(service) or 0) if is_newest else len(tasks),
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": made_like.spec},
        },
        "status": {"replicas": len(tasks), "readyReplicas": ready, "availableReplicas": ready},
    }
