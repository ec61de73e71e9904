"""Encodes services as Deployments, ReplicaSets, ReplicationControllers, Daemon- and StatefulSets.

The ReplicaSets of a Deployment are not stored. One is derived for each distinct pod template in the
Deployment's revisions, so revisions with the same template share a ReplicaSet. The same holds for
the ControllerRevisions of DaemonSets and StatefulSets.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from copy import deepcopy
from typing import Any

from swarmpy.core.model.kubernetes.kubernetes_object import TEMPLATE_ANNOTATION
from swarmpy.core.model.service import (
    API_VERSION,
    DEPLOYMENT,
    desired_replicas,
    is_stalled,
    kind_of,
    phase,
)
from swarmpy.core.model.task import is_ready, should_run
from swarmpy.kubernetes.encode.cluster import ClusterView, Object, replica_set_id
from swarmpy.kubernetes.encode.counts import ReplicaCounts
from swarmpy.kubernetes.encode.metadata import (
    int_if_whole,
    metadata,
    omit_empty,
    owner_reference,
    timestamp,
)
from swarmpy.kubernetes.encode.pods.pod_spec import PodTemplate
from swarmpy.kubernetes.encode.stored import REVISION
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_PAUSED, Revision, Service
from swarmpy.pb.types_pb2 import UPDATE_ORDER_START_FIRST, Budget, UpdateConfig


def services_of(swarm: ClusterView, kind: str) -> Iterator[Service]:
    """Yield the services that are of this kind."""
    return (service for service in swarm.sources("services") if kind_of(service) == kind)


def workload(swarm: ClusterView, service: Service, spec: Object, status: Object) -> Object:
    """Return the object for a service, adding the fields that all workload kinds share."""
    kind, pod_template = kind_of(service), swarm.template(service)
    annotations = _annotations(service)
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
    labels = pod_template.labels
    selector = labels if kind == "ReplicationController" else {"matchLabels": labels}
    if service.removing:
        meta["deletionTimestamp"] = timestamp(service.updated_at_ms)
    return {
        "apiVersion": API_VERSION[kind],
        "kind": kind,
        "metadata": meta,
        "spec": {
            **spec,
            "selector": spec.get("selector") or selector,
            "template": pod_template.to_object(),
        },
        "status": {"observedGeneration": service.spec_version, **status},
    }


def _annotations(source: Service | Revision) -> dict[str, str]:
    annotations = source.spec.annotations
    return {key: annotations[key] for key in annotations if key != TEMPLATE_ANNOTATION}


def workload_lister(
    kind: str, encode: Callable[[ClusterView, Service, ReplicaCounts], Object]
) -> Callable[[ClusterView], Any]:
    """Return a function that lists the workloads of a kind."""

    def objects(swarm: ClusterView) -> Iterator[Object]:
        for service in services_of(swarm, kind):
            yield encode(swarm, service, ReplicaCounts.of(swarm, service))

    return objects


def _deployment(swarm: ClusterView, service: Service, count: ReplicaCounts) -> Object:
    desired = count.desired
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
    allowed = _strategy(service.spec.update).get("rollingUpdate", {}).get("maxUnavailable", 0)
    if isinstance(allowed, str):
        allowed = desired * int(allowed.removesuffix("%")) // 100
    is_available = count.ready >= max(desired - allowed, min(desired, 1))
    rollout = service.rollout
    is_halted = rollout.state == ROLLOUT_STATE_PAUSED and not is_stalled(rollout)
    if count.total == count.updated == count.ready == desired:
        status, reason = "True", "NewReplicaSetAvailable"
    elif service.paused:
        status, reason = "Unknown", "DeploymentPaused"
    elif rollout.deadline_exceeded or is_halted or phase(service).is_stopped:
        status, reason = "False", "ProgressDeadlineExceeded"
    else:
        status, reason = "True", "ReplicaSetUpdated"
    return [
        {
            "type": "Available",
            "status": str(is_available),
            "reason": f"MinimumReplicas{'Available' if is_available else 'Unavailable'}",
        },
        {
            "type": "Progressing",
            "status": status,
            **omit_empty(reason=reason, message=rollout.message),
        },
    ]


def replicated(swarm: ClusterView, service: Service, count: ReplicaCounts) -> Object:
    """Return a standalone ReplicaSet or ReplicationController."""
    status = {"replicas": count.total, "readyReplicas": count.ready}
    status |= {"availableReplicas": count.ready, "fullyLabeledReplicas": count.total}
    return workload(swarm, service, {"replicas": count.desired}, status)


def _daemon_set(swarm: ClusterView, service: Service, count: ReplicaCounts) -> Object:
    status = {
        "desiredNumberScheduled": count.desired,
        "currentNumberScheduled": count.total,
        "updatedNumberScheduled": count.updated,
        "numberMisscheduled": 0,
        "numberReady": count.ready,
        "numberAvailable": count.ready,
    }
    return workload(swarm, service, {}, status)


def _stateful_set(swarm: ClusterView, service: Service, count: ReplicaCounts) -> Object:
    mode, name = service.spec.stateful, swarm.name(service.spec.name, service.stack_id)
    hashes = [swarm.template(task).hash for task in swarm.tasks_of(service.id) if should_run(task)]
    newest = swarm.template(service).hash
    current = min(set(hashes) - {newest}, default=newest)
    spec = {
        "replicas": mode.replicas,
        "podManagementPolicy": "Parallel" if mode.parallel else "OrderedReady",
        "updateStrategy": {"rollingUpdate": {"partition": mode.partition}, "type": "RollingUpdate"},
        **omit_empty(ordinals=omit_empty(start=mode.first_ordinal)),
    }
    status = {
        "replicas": count.total,
        "readyReplicas": count.ready,
        "availableReplicas": count.ready,
        "updatedReplicas": count.updated,
        "currentReplicas": hashes.count(current),
        "currentRevision": f"{name}-{current}",
        "updateRevision": f"{name}-{newest}",
    }
    return workload(swarm, service, spec, status)


deployments = workload_lister(DEPLOYMENT, _deployment)
replication_controllers = workload_lister("ReplicationController", replicated)
daemon_sets = workload_lister("DaemonSet", _daemon_set)
stateful_sets = workload_lister("StatefulSet", _stateful_set)


_standalone_replica_sets = workload_lister("ReplicaSet", replicated)


def replica_sets(swarm: ClusterView) -> Iterator[Object]:
    yield from _standalone_replica_sets(swarm)
    for service, pod_template, revision in _template_revisions(swarm, DEPLOYMENT):
        yield _deployment_replica_set(swarm, service, pod_template, revision)


def controller_revisions(swarm: ClusterView) -> Iterator[Object]:
    """Yield the history of DaemonSets and StatefulSets, which `kubectl rollout undo` reads."""
    for kind in ("DaemonSet", "StatefulSet"):
        for service, pod_template, revision in _template_revisions(swarm, kind):
            template = revision_template(revision, pod_template)
            labels = {**pod_template.labels, "controller-revision-hash": pod_template.hash}
            yield {
                "apiVersion": "apps/v1",
                "kind": "ControllerRevision",
                "metadata": _revision_metadata(swarm, service, pod_template, revision, labels),
                "data": {"spec": {"template": {"$patch": "replace", **template}}},
                "revision": revision.number,
            }


def revision_template(revision: Revision, encoded: PodTemplate) -> Object:
    """Return a revision's pod template as it was written, or else as it is encoded."""
    return written_template(revision.spec.annotations) or encoded.to_object()


def written_template(annotations: Mapping[str, str]) -> Object | None:
    """Return the pod template that a service's annotations record."""
    try:
        written = json.loads(annotations.get(TEMPLATE_ANNOTATION, ""))
    except ValueError:
        return None
    if not isinstance(written, dict) or "spec" not in written:
        return None
    metadata = written.setdefault("metadata", {})
    is_valid = isinstance(metadata, dict) and isinstance(metadata.get("labels", {}), dict)
    return written if is_valid else None


def _template_revisions(
    swarm: ClusterView, kind: str
) -> Iterator[tuple[Service, PodTemplate, Revision]]:
    """Yield the newest revision of each distinct pod template, dated like its oldest one."""
    for service in services_of(swarm, kind):
        newest: dict[str, tuple[PodTemplate, Revision]] = {}
        revisions = swarm.by("revisions", "service_id", service.id)
        for revision in sorted(revisions, key=lambda entry: entry.number):
            pod_template = swarm.build_template(service, revision.spec.task)
            if pod_template.hash in newest:
                revision = deepcopy(revision)  # noqa: PLW2901
                revision.created_at_ms = newest[pod_template.hash][1].created_at_ms
            newest[pod_template.hash] = pod_template, revision
        for pod_template, revision in () if swarm.is_leftover(service.id) else newest.values():
            yield service, pod_template, revision


def _revision_metadata(
    swarm: ClusterView,
    service: Service,
    pod_template: PodTemplate,
    revision: Revision,
    labels: dict[str, str],
) -> Object:
    kind, name = kind_of(service), swarm.name(service.spec.name, service.stack_id)
    number = {REVISION: str(revision.number)} if kind == DEPLOYMENT else {}
    meta = metadata(
        revision,
        f"{name}-{pod_template.hash}",
        namespace=swarm.namespace(service.stack_id),
        labels=labels,
        annotations=_annotations(revision) | number,
        owner=None
        if service.orphaned
        else owner_reference("apps/v1", kind, name, swarm.uid(service)),
    )
    return meta | {"uid": replica_set_id(service, pod_template.hash)}


def _deployment_replica_set(
    swarm: ClusterView, service: Service, pod_template: PodTemplate, revision: Revision
) -> Object:
    pods = list(filter(should_run, swarm.tasks_of(service.id)))
    tasks = [task for task in pods if swarm.template(task).hash == pod_template.hash]
    ready = sum(map(is_ready, tasks))
    is_only = swarm.template(service).hash == pod_template.hash and len(tasks) == len(pods)
    labels = {**pod_template.labels, "pod-template-hash": pod_template.hash}
    template = revision_template(revision, pod_template)
    template_labels = {
        **template["metadata"].get("labels", {}),
        "pod-template-hash": pod_template.hash,
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": _revision_metadata(swarm, service, pod_template, revision, labels),
        "spec": {
            "replicas": (desired_replicas(service) or 0) if is_only else len(tasks),
            "selector": {"matchLabels": labels},
            "template": template | {"metadata": template["metadata"] | {"labels": template_labels}},
        },
        "status": {
            **dict.fromkeys(("replicas", "fullyLabeledReplicas"), len(tasks)),
            **dict.fromkeys(("readyReplicas", "availableReplicas"), ready),
        },
    }
