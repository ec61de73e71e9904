"""Workloads that keep pods running: Deployment, ReplicaSet, ReplicationController, DaemonSet.

Deployments of extensions/v1beta1 need no selector and have no deadline, as they were.
Source: https://github.com/kubernetes/kubernetes/blob/v1.15.0/pkg/apis/extensions/v1beta1/defaults.go

What all workloads have in common: a selector, and a template of their pods.

How a workload's pods are replaced by those of another version.
"""

from __future__ import annotations

from collections.abc import Mapping

from swarmpy.core.model.labels import selects
from swarmpy.kubernetes.decode.context import Context
from swarmpy.kubernetes.decode.metadata import Metadata, read_metadata, read_selector
from swarmpy.kubernetes.decode.pod.pod import read_pod
from swarmpy.kubernetes.decode.pod.scope import PodScope
from swarmpy.kubernetes.decode.request import Asked
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import GlobalMode, ServiceSpec
from swarmpy.pb.types_pb2 import Budget, UpdateConfig

ROLLING, RECREATE, ON_DELETE = "RollingUpdate", "Recreate", "OnDelete"
QUARTER = Budget(ratio=0.25)
ONE = Budget(count=1)


def read_monitor(section: Reader, update: UpdateConfig) -> None:
    """Fill in for how long a new pod must be ready before it counts."""
    update.monitor_s = section.integer("minReadySeconds")


def read_strategy(section: Reader, update: UpdateConfig, unless_told: Budget) -> None:
    """Fill in what `strategy` of a Deployment says."""
    read_monitor(section, update)
    update.max_surge.CopyFrom(unless_told)
    update.max_unavailable.CopyFrom(unless_told)
    strategy = section.section("strategy")
    if strategy is None:
        return
    kinds = {ROLLING: ROLLING, RECREATE: RECREATE}
    if strategy.choice("type", kinds, ROLLING) == RECREATE:
        update.max_surge.CopyFrom(Budget(count=0))
        update.max_unavailable.CopyFrom(Budget(ratio=1))
        if strategy.has("rollingUpdate"):
            remedy = "remove it, or the type"
            strategy.fault("rollingUpdate", "is given, and the type is Recreate", remedy=remedy)
    else:
        _read_budgets(strategy, update)
    strategy.done()


def read_update_strategy(section: Reader, spec: ServiceSpec, context: Context) -> None:
    """Fill in what `updateStrategy` of a DaemonSet or a StatefulSet says."""
    read_monitor(section, spec.update)
    spec.update.max_unavailable.CopyFrom(ONE)
    strategy = section.section("updateStrategy")
    if strategy is None:
        return
    kinds = {ROLLING: ROLLING, ON_DELETE: ON_DELETE}
    if strategy.choice("type", kinds, ROLLING) == ON_DELETE:
        context.ignore(strategy, {"type": "pods are replaced one by one, also of OnDelete"})
    _read_budgets(strategy, spec.update, spec)
    strategy.done()


def _read_budgets(strategy: Reader, update: UpdateConfig, spec: ServiceSpec | None = None) -> None:
    rolling = strategy.section("rollingUpdate")
    if rolling is None:
        return
    if rolling.has("maxUnavailable"):
        update.max_unavailable.CopyFrom(rolling.budget("maxUnavailable"))
    if rolling.has("maxSurge"):
        update.max_surge.CopyFrom(rolling.budget("maxSurge"))
    if spec is not None and spec.HasField("stateful"):
        spec.stateful.partition = rolling.integer("partition")
    rolling.done()


def new_service(metadata: Metadata, kind: str = "") -> ServiceSpec:
    """Return the service that an object becomes; `kind` where its mode does not tell."""
    return ServiceSpec(
        name=metadata.stored_name,
        labels=metadata.labels,
        annotations=metadata.notes,
        kind=kind,
    )


def read_template(
    item: Reader,
    spec: ServiceSpec,
    metadata: Metadata,
    context: Context,
    claims: Mapping[str, str] | None = None,
) -> PodScope:
    """Fill in the pods of `item`, the spec of a workload; return what they are made from."""
    template = item.section("template")
    if template is None:
        item.fault("template", "is missing", "what the pods are made from")
        return PodScope(context, spec.name, metadata.namespace, {}, {})
    of_pods = read_metadata(template, context, is_whole=False)
    scope = PodScope(
        context, spec.name, metadata.namespace, of_pods.labels, of_pods.annotations, claims or {}
    )
    read_pod(template, spec, scope)
    template.done()
    return scope


def check_selector(item: Reader, labels: Mapping[str, str]) -> None:
    """Record a selector that is not that of the workload's own pods. Without one, as in old
    versions, they are selected by all their labels.
    """
    if item.has("selector") and not selects(read_selector(item, "selector"), labels):
        what = "does not select the pods of the template"
        item.fault("selector", what, "labels of template.metadata.labels")


def add_own(asked: Asked, metadata: Metadata, scope: PodScope) -> list[ObjectName]:
    """Have what the pods themselves declare made; return what goes with them when they are deleted,
    which is no data.
    """
    stack = asked.stack(metadata)
    stack.volumes.extend(scope.volumes)
    stack.configs.extend(scope.configs)
    shares = [ObjectName(kind="volume", name=one.name) for one in scope.volumes if one.options]
    return [*(ObjectName(kind="config", name=one.name) for one in scope.configs), *shares]


def add_service(
    asked: Asked, metadata: Metadata, spec: ServiceSpec, scope: PodScope
) -> list[ObjectName]:
    """Have the service made, with what its pods need; return what it is called, and they."""
    asked.stack(metadata).services.append(spec)
    asked.note_networks(spec.task)
    return [ObjectName(kind="service", name=spec.name), *add_own(asked, metadata, scope)]


WITHOUT_END_S = 7 * 86400.0
"""The longest deadline that the managers know; old Deployments had none."""
KEPT_MAX = 1000
OLD = "extensions/v1beta1"


def read_deployment(
    item: Reader, metadata: Metadata, context: Context, asked: Asked
) -> list[ObjectName]:
    """Read one of whichever group: `apiVersion` says what is meant where nothing is said."""
    section = item.section("spec")
    if section is None:
        return _without_spec(item)
    is_old = item.text("apiVersion") == OLD
    spec = new_service(metadata, "Deployment")
    _read_size(section, spec, asked)
    read_strategy(section, spec.update, ONE if is_old else QUARTER)
    deadline_s = WITHOUT_END_S if is_old else 600
    spec.update.progress_deadline_s = min(
        section.integer("progressDeadlineSeconds", int(deadline_s), least=1), WITHOUT_END_S
    )
    kept = section.integer("revisionHistoryLimit", KEPT_MAX if is_old else 10)
    spec.revisions_kept = min(kept, KEPT_MAX)
    context.ignore(
        section,
        {
            "paused": "say it with `swarmpy service pause`",
            "rollbackTo": "say it with `swarmpy service rollback`",
        },
    )
    return _finish(section, spec, metadata, context, asked)


def read_replica_set(
    item: Reader, metadata: Metadata, context: Context, asked: Asked
) -> list[ObjectName]:
    """Read a ReplicaSet. A change of its template reaches pods that run, too: they are replaced."""
    section = item.section("spec")
    if section is None:
        return _without_spec(item)
    spec = new_service(metadata, "ReplicaSet")
    _read_size(section, spec, asked)
    read_monitor(section, spec.update)
    return _finish(section, spec, metadata, context, asked)


def read_replication_controller(
    item: Reader, metadata: Metadata, context: Context, asked: Asked
) -> list[ObjectName]:
    """Read a ReplicationController, whose selector is plain labels."""
    section = item.section("spec")
    if section is None:
        return _without_spec(item)
    spec = new_service(metadata, "ReplicationController")
    _read_size(section, spec, asked)
    read_monitor(section, spec.update)
    selector = section.section("selector")
    scope = read_template(section, spec, metadata, context)
    wanted = selector.texts_by_key() if selector else {}
    if not wanted.items() <= dict(scope.labels).items():
        what = "does not select the pods of the template"
        section.fault("selector", what, "labels of template.metadata.labels")
    section.done()
    return add_service(asked, metadata, spec, scope)


def read_daemon_set(
    item: Reader, metadata: Metadata, context: Context, asked: Asked
) -> list[ObjectName]:
    """Read a DaemonSet: one pod on every node that suits it."""
    section = item.section("spec")
    if section is None:
        return _without_spec(item)
    spec = new_service(metadata)
    getattr(spec, "global").CopyFrom(GlobalMode())  # `global` is a word of Python's
    read_update_strategy(section, spec, context)
    section.integer("revisionHistoryLimit")
    context.ignore(section, {"templateGeneration": "the swarm counts versions itself"})
    return _finish(section, spec, metadata, context, asked)


def _finish(
    section: Reader, spec: ServiceSpec, metadata: Metadata, context: Context, asked: Asked
) -> list[ObjectName]:
    scope = read_template(section, spec, metadata, context)
    check_selector(section, scope.labels)
    section.done()
    return add_service(asked, metadata, spec, scope)


def _without_spec(item: Reader) -> list[ObjectName]:
    item.fault("spec", "is missing", "what it keeps running")
    return []


def _read_size(section: Reader, spec: ServiceSpec, asked: Asked) -> None:
    spec.replicated.replicas = section.integer("replicas", 1)
    if not section.has("replicas"):
        asked.unsized.append(spec.name)
