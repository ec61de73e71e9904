"""Encodes services as Deployments, ReplicaSets, ReplicationControllers, Daemon- and StatefulSets.

The ReplicaSets of a Deployment are not stored. One is derived for each distinct pod template in the
Deployment's revisions, so revisions with the same template share a ReplicaSet.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from swarmpy.core.model.service import API_VERSION, DEPLOYMENT, desired_replicas, kind_of
from swarmpy.core.model.task import is_ready, is_up, should_run
from swarmpy.kubernetes.encode.cluster import ClusterView, Object, replica_set_id
from swarmpy.kubernetes.encode.metadata import (
    int_if_whole,
    metadata,
    omit_empty,
    owner_reference,
    timestamp,
)
from swarmpy.kubernetes.encode.pod_spec import PodTemplate
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_PAUSED, Revision, Service
from swarmpy.pb.types_pb2 import UPDATE_ORDER_START_FIRST, Budget, UpdateConfig

REVISION = "deployment.kubernetes.io/revision"


@dataclass(frozen=True, slots=True)
class ReplicaCounts:
    """Counts of a service's tasks whose desired state is running."""

    total: int
    ready: int
    updated: int
    """Tasks that have the current spec version."""

    @classmethod
    def of(cls, swarm: ClusterView, service: Service) -> ReplicaCounts:
        desired = [task for task in swarm.tasks_of(service.id) if should_run(task)]
        return cls(
            total=len(desired),
            ready=sum(is_up(task, swarm.node(task.node_id)) for task in desired),
            updated=sum(task.spec_version == service.spec_version for task in desired),
        )


def services_of(swarm: ClusterView, kind: str) -> Iterator[Service]:
    """Yield the services that are of this kind."""
    return (service for service in swarm.rows("services") if kind_of(service) == kind)


def workload(swarm: ClusterView, service: Service, spec: Object, status: Object) -> Object:
    """Return the object for a service, adding the fields that all workload kinds share."""
    kind, pod_template = kind_of(service), swarm.template(service)
    annotations = dict(service.spec.annotations)
    if kind == DEPLOYMENT:
        annotations[REVISION] = str(service.revision)
    meta = metadata(
        service,
        swarm.name(service.spec.name, service.stack_id),
        namespace=swarm.namespace(service.stack_id),
        labels=service.spec.labels,
        annotations=annotations,
    )
    meta["generation"] = service.spec_version
    if service.removing:
        meta["deletionTimestamp"] = timestamp(service.updated_at_ms)
    return {
        "apiVersion": API_VERSION[kind],
        "kind": kind,
        "metadata": meta,
        "spec": {
            **spec,
            "selector": {"matchLabels": pod_template.labels},
            "template": pod_template.to_object(),
        },
        "status": {"observedGeneration": service.spec_version, **status},
    }


def workload_lister(
    kind: str, encode: Callable[[ClusterView, Service, ReplicaCounts], Object]
) -> Callable[[ClusterView], Any]:
    """Return a function that lists the workloads of a kind."""

    def objects(swarm: ClusterView) -> Iterator[Object]:
        for service in services_of(swarm, kind):
            yield encode(swarm, service, ReplicaCounts.of(swarm, service))

    return objects


def _deployment(swarm: ClusterView, service: Service, count: ReplicaCounts) -> Object:
    desired = desired_replicas(service) or 0
    spec = {
        "replicas": desired,
        "strategy": _strategy(service.spec.update),
        **omit_empty(
            minReadySeconds=int_if_whole(service.spec.update.monitor_s),
            progressDeadlineSeconds=int_if_whole(service.spec.update.progress_deadline_s),
            revisionHistoryLimit=service.spec.revisions_kept,
            paused=service.paused,
        ),
    }
    status = {
        "replicas": count.total,
        "updatedReplicas": count.updated,
        "readyReplicas": count.ready,
        "availableReplicas": count.ready,
        **omit_empty(unavailableReplicas=max(0, desired - count.ready)),
        "conditions": _conditions(service, desired, count),
    }
    return workload(swarm, service, spec, status)


def _strategy(update: UpdateConfig) -> Object:
    """Return the Deployment strategy. An update that stops all tasks first is Recreate."""
    surge, unavailable = budget(update.max_surge), budget(update.max_unavailable)
    if not surge and not unavailable:
        parallelism = update.parallelism or 1
        starts_first = update.order == UPDATE_ORDER_START_FIRST
        surge, unavailable = (parallelism, 0) if starts_first else (0, parallelism)
    if unavailable == "100%" and not surge:
        return {"type": "Recreate"}
    limits = {"maxSurge": surge or 0, "maxUnavailable": unavailable or 0}
    return {"type": "RollingUpdate", "rollingUpdate": limits}


def budget(value: Budget) -> int | str | None:
    """Return a budget as a pod count or a percentage, or None if it is unset."""
    match value.WhichOneof("budget"):
        case "count":
            return value.count
        case "ratio":
            return f"{value.ratio:.0%}"
        case _:
            return None


def _conditions(service: Service, desired: int, count: ReplicaCounts) -> list[Object]:
    is_available = count.ready >= desired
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
            **omit_empty(
                reason="ProgressDeadlineExceeded" if stopped else "ReplicaSetUpdated",
                message=service.rollout.message,
            ),
        },
    ]


def replicated(swarm: ClusterView, service: Service, count: ReplicaCounts) -> Object:
    """Return a standalone ReplicaSet or ReplicationController."""
    status = {"replicas": count.total, "readyReplicas": count.ready}
    status["availableReplicas"] = count.ready
    return workload(swarm, service, {"replicas": desired_replicas(service) or 0}, status)


def _daemon_set(swarm: ClusterView, service: Service, count: ReplicaCounts) -> Object:
    status = {
        "desiredNumberScheduled": count.total,
        "currentNumberScheduled": count.total,
        "updatedNumberScheduled": count.updated,
        "numberMisscheduled": 0,
        "numberReady": count.ready,
        "numberAvailable": count.ready,
    }
    return workload(swarm, service, {}, status)


def _stateful_set(swarm: ClusterView, service: Service, count: ReplicaCounts) -> Object:
    mode = service.spec.stateful
    spec = {
        "replicas": mode.replicas,
        "podManagementPolicy": "Parallel" if mode.parallel else "OrderedReady",
        "updateStrategy": {"rollingUpdate": {"partition": mode.partition}, "type": "RollingUpdate"},
        **omit_empty(ordinals=omit_empty(start=mode.first_ordinal)),
    }
    status = {
        "replicas": count.total,
        "readyReplicas": count.ready,
        "updatedReplicas": count.updated,
    }
    return workload(swarm, service, spec, status)


deployments = workload_lister(DEPLOYMENT, _deployment)
replication_controllers = workload_lister("ReplicationController", replicated)
daemon_sets = workload_lister("DaemonSet", _daemon_set)
stateful_sets = workload_lister("StatefulSet", _stateful_set)


_standalone_replica_sets = workload_lister("ReplicaSet", replicated)


def replica_sets(swarm: ClusterView) -> Iterator[Object]:
    yield from _standalone_replica_sets(swarm)
    revisions: defaultdict[str, list[Revision]] = defaultdict(list)
    for revision in swarm.rows("revisions"):
        revisions[revision.service_id].append(revision)
    for service in services_of(swarm, DEPLOYMENT):
        newest: dict[str, tuple[PodTemplate, Revision]] = {}
        for revision in sorted(revisions[service.id], key=lambda entry: entry.number):
            pod_template = swarm.build_template(service, revision.spec.task)
            newest[pod_template.hash] = pod_template, revision
        for pod_template, revision in newest.values():
            yield _deployment_replica_set(swarm, service, pod_template, revision)


def _deployment_replica_set(
    swarm: ClusterView, service: Service, pod_template: PodTemplate, revision: Revision
) -> Object:
    tasks = [
        task
        for task in swarm.tasks_of(service.id)
        if should_run(task) and swarm.template(task).hash == pod_template.hash
    ]
    ready = sum(map(is_ready, tasks))
    is_newest = swarm.template(service).hash == pod_template.hash
    name = swarm.name(service.spec.name, service.stack_id)
    labels = {**pod_template.labels, "pod-template-hash": pod_template.hash}
    meta = metadata(
        revision,
        f"{name}-{pod_template.hash}",
        namespace=swarm.namespace(service.stack_id),
        labels=labels,
        annotations={REVISION: str(revision.number)},
        owner=owner_reference("apps/v1", DEPLOYMENT, name, service.id),
    )
    meta["uid"] = replica_set_id(service, pod_template.hash)
    return {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": meta,
        "spec": {
            "replicas": (desired_replicas(service) or 0) if is_newest else len(tasks),
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod_template.spec},
        },
        "status": {"replicas": len(tasks), "readyReplicas": ready, "availableReplicas": ready},
    }
