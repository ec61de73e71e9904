"""Encodes services as Deployments, ReplicaSets, ReplicationControllers, Daemon- and StatefulSets.

The ReplicaSets of a Deployment are not stored. One is derived for each distinct pod template in the
Deployment's revisions, so revisions with the same template share a ReplicaSet.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from swarmpy.core.model.service import API_VERSION, DEPLOYMENT, kind_of, size_of
from swarmpy.core.model.task import is_ready, is_up, wants_to_run
from swarmpy.kubernetes.encode.cluster import Object, Swarm, replica_set_id
from swarmpy.kubernetes.encode.metadata import given, metadata, owner_reference, timestamp, whole
from swarmpy.kubernetes.encode.pod_spec import Template
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_PAUSED, Revision, Service
from swarmpy.pb.types_pb2 import UPDATE_ORDER_START_FIRST, Budget, UpdateConfig

REVISION = "deployment.kubernetes.io/revision"


@dataclass(frozen=True, slots=True)
class Count:
    """Counts of a service's tasks whose desired state is running."""

    there: int
    ready: int
    updated: int
    """Tasks that have the current spec version."""

    @classmethod
    def of(cls, swarm: Swarm, service: Service) -> Count:
        wanted = [task for task in swarm.tasks_of(service.id) if wants_to_run(task)]
        return cls(
            there=len(wanted),
            ready=sum(is_up(task, swarm.node(task.node_id)) for task in wanted),
            updated=sum(task.spec_version == service.spec_version for task in wanted),
        )


def services_of(swarm: Swarm, kind: str) -> Iterator[Service]:
    """Yield the services that are of this kind."""
    return (service for service in swarm.rows("services") if kind_of(service) == kind)


def workload(swarm: Swarm, service: Service, spec: Object, status: Object) -> Object:
    """Return the object for a service, adding the fields that all workload kinds share."""
    kind, made_like = kind_of(service), swarm.template(service)
    annotations = dict(service.spec.annotations)
    if kind == DEPLOYMENT:
        annotations[REVISION] = str(service.revision)
    about = metadata(
        service,
        swarm.name(service.spec.name, service.stack_id),
        namespace=swarm.namespace(service.stack_id),
        labels=service.spec.labels,
        annotations=annotations,
    )
    about["generation"] = service.spec_version
    if service.removing:
        about["deletionTimestamp"] = timestamp(service.updated_at_ms)
    return {
        "apiVersion": API_VERSION[kind],
        "kind": kind,
        "metadata": about,
        "spec": {
            **spec,
            "selector": {"matchLabels": made_like.labels},
            "template": made_like.plainly(),
        },
        "status": {"observedGeneration": service.spec_version, **status},
    }


def each(kind: str, make: Callable[[Swarm, Service, Count], Object]) -> Callable[[Swarm], Any]:
    """Return a function that lists the workloads of a kind."""

    def objects(swarm: Swarm) -> Iterator[Object]:
        for service in services_of(swarm, kind):
            yield make(swarm, service, Count.of(swarm, service))

    return objects


def _deployment(swarm: Swarm, service: Service, count: Count) -> Object:
    wanted = size_of(service) or 0
    spec = {
        "replicas": wanted,
        "strategy": _strategy(service.spec.update),
        **given(
            minReadySeconds=whole(service.spec.update.monitor_s),
            progressDeadlineSeconds=whole(service.spec.update.progress_deadline_s),
            revisionHistoryLimit=service.spec.revisions_kept,
            paused=service.paused,
        ),
    }
    status = {
        "replicas": count.there,
        "updatedReplicas": count.updated,
        "readyReplicas": count.ready,
        "availableReplicas": count.ready,
        **given(unavailableReplicas=max(0, wanted - count.ready)),
        "conditions": _conditions(service, wanted, count),
    }
    return workload(swarm, service, spec, status)


def _strategy(update: UpdateConfig) -> Object:
    """Return the Deployment strategy. An update that stops all tasks first is Recreate."""
    surge, unavailable = budget(update.max_surge), budget(update.max_unavailable)
    if not surge and not unavailable:
        at_once = update.parallelism or 1
        starts_first = update.order == UPDATE_ORDER_START_FIRST
        surge, unavailable = (at_once, 0) if starts_first else (0, at_once)
    if unavailable == "100%" and not surge:
        return {"type": "Recreate"}
    limits = {"maxSurge": surge or 0, "maxUnavailable": unavailable or 0}
    return {"type": "RollingUpdate", "rollingUpdate": limits}


def budget(said: Budget) -> int | str | None:
    """Return a budget as a pod count or a percentage, or None if it is unset."""
    match said.WhichOneof("budget"):
        case "count":
            return said.count
        case "ratio":
            return f"{said.ratio:.0%}"
        case _:
            return None


def _conditions(service: Service, wanted: int, count: Count) -> list[Object]:
    is_available = count.ready >= wanted
    stopped = service.rollout.state == ROLLOUT_STATE_PAUSED
    return [
        {
            "type": "Available",
            "status": str(is_available),
            "reason": f"MinimumReplicas{'Available' if is_available else 'Unavailable'}",
        },
        {
            "type": "Progressing",
            "status": str(not stopped),
            **given(
                reason="ProgressDeadlineExceeded" if stopped else "ReplicaSetUpdated",
                message=service.rollout.message,
            ),
        },
    ]


def replicated(swarm: Swarm, service: Service, count: Count) -> Object:
    """Return a standalone ReplicaSet or ReplicationController."""
    status = {"replicas": count.there, "readyReplicas": count.ready}
    status["availableReplicas"] = count.ready
    return workload(swarm, service, {"replicas": size_of(service) or 0}, status)


def _daemon_set(swarm: Swarm, service: Service, count: Count) -> Object:
    status = {
        "desiredNumberScheduled": count.there,
        "currentNumberScheduled": count.there,
        "updatedNumberScheduled": count.updated,
        "numberMisscheduled": 0,
        "numberReady": count.ready,
        "numberAvailable": count.ready,
    }
    return workload(swarm, service, {}, status)


def _stateful_set(swarm: Swarm, service: Service, count: Count) -> Object:
    mode = service.spec.stateful
    spec = {
        "replicas": mode.replicas,
        "podManagementPolicy": "Parallel" if mode.parallel else "OrderedReady",
        "updateStrategy": {"rollingUpdate": {"partition": mode.partition}, "type": "RollingUpdate"},
        **given(ordinals=given(start=mode.first_ordinal)),
    }
    status = {
        "replicas": count.there,
        "readyReplicas": count.ready,
        "updatedReplicas": count.updated,
    }
    return workload(swarm, service, spec, status)


deployments = each(DEPLOYMENT, _deployment)
replication_controllers = each("ReplicationController", replicated)
daemon_sets = each("DaemonSet", _daemon_set)
stateful_sets = each("StatefulSet", _stateful_set)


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
