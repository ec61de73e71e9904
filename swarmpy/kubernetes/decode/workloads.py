"""Decodes Deployment, ReplicaSet, ReplicationController and DaemonSet.

This module also reads what all workloads share: the selector, pod template and update strategy.

Deployments of extensions/v1beta1 keep their old defaults: no selector is needed, and there is no
progress deadline.
Source:
https://github.com/kubernetes/kubernetes/blob/v1.15.0/pkg/apis/extensions/v1beta1/defaults.go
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
    """Read `minReadySeconds`: how long a new pod must be ready to count as available."""
    update.monitor_s = section.integer("minReadySeconds")


def read_strategy(section: Reader, update: UpdateConfig, unless_told: Budget) -> None:
    """Read the `strategy` of a Deployment."""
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
            remedy = "remove it or change the type"
            strategy.fault("rollingUpdate", "is not allowed with type Recreate", remedy=remedy)
    else:
        _read_budgets(strategy, update)
    strategy.done()


def read_update_strategy(section: Reader, spec: ServiceSpec, context: Context) -> None:
    """Read the `updateStrategy` of a DaemonSet or StatefulSet."""
    read_monitor(section, spec.update)
    spec.update.max_unavailable.CopyFrom(ONE)
    strategy = section.section("updateStrategy")
    if strategy is None:
        return
    kinds = {ROLLING: ROLLING, ON_DELETE: ON_DELETE}
    if strategy.choice("type", kinds, ROLLING) == ON_DELETE:
        context.ignore(strategy, {"type": "pods are replaced one by one, even with OnDelete"})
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
    """Return the service spec for an object. Pass `kind` if the service mode does not imply it."""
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
    """Read the pod template of the workload spec `item` into `spec`, and return its scope."""
    template = item.section("template")
    if template is None:
        item.fault("template", "is missing", "a pod template")
        return PodScope(context, spec.name, metadata.namespace, {}, {})
    of_pods = read_metadata(template, context, is_whole=False)
    scope = PodScope(
        context, spec.name, metadata.namespace, of_pods.labels, of_pods.annotations, claims or {}
    )
    read_pod(template, spec, scope)
    template.done()
    return scope


def check_selector(item: Reader, labels: Mapping[str, str]) -> None:
    """Record an error if the selector does not match the template's labels.

    The selector is optional, as in old API versions, where it defaults to those labels.
    """
    if item.has("selector") and not selects(read_selector(item, "selector"), labels):
        what = "does not match the pod template"
        item.fault("selector", what, "labels from template.metadata.labels")


def add_own(asked: Asked, metadata: Metadata, scope: PodScope) -> list[ObjectName]:
    """Add the volumes and configs that the pod template declares.

    Return those that are deleted with the workload, which excludes volumes that hold data.
    """
    stack = asked.stack(metadata)
    stack.volumes.extend(scope.volumes)
    stack.configs.extend(scope.configs)
    shares = [ObjectName(kind="volume", name=one.name) for one in scope.volumes if one.options]
    return [*(ObjectName(kind="config", name=one.name) for one in scope.configs), *shares]


def add_service(
    asked: Asked, metadata: Metadata, spec: ServiceSpec, scope: PodScope
) -> list[ObjectName]:
    """Add the service and the objects that its pods declare, and return their names."""
    asked.stack(metadata).services.append(spec)
    asked.note_networks(spec.task)
    return [ObjectName(kind="service", name=spec.name), *add_own(asked, metadata, scope)]


WITHOUT_END_S = 7 * 86400.0
"""The longest deadline that managers accept. Used for old Deployments, which had none."""
KEPT_MAX = 1000
OLD = "extensions/v1beta1"


def read_deployment(
    item: Reader, metadata: Metadata, context: Context, asked: Asked
) -> list[ObjectName]:
    """Read a Deployment of any API group. The defaults depend on its `apiVersion`."""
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
            "paused": "use `swarmpy service pause`",
            "rollbackTo": "use `swarmpy service rollback`",
        },
    )
    return _finish(section, spec, metadata, context, asked)


def read_replica_set(
    item: Reader, metadata: Metadata, context: Context, asked: Asked
) -> list[ObjectName]:
    """Read a ReplicaSet. Unlike in Kubernetes, changing its template replaces running pods."""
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
    """Read a ReplicationController, whose selector is a plain label map."""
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
        what = "does not match the pod template"
        section.fault("selector", what, "labels from template.metadata.labels")
    section.done()
    return add_service(asked, metadata, spec, scope)


def read_daemon_set(
    item: Reader, metadata: Metadata, context: Context, asked: Asked
) -> list[ObjectName]:
    """Read a DaemonSet: one pod on every eligible node."""
    section = item.section("spec")
    if section is None:
        return _without_spec(item)
    spec = new_service(metadata)
    getattr(spec, "global").CopyFrom(GlobalMode())  # `global` is a Python keyword
    read_update_strategy(section, spec, context)
    section.integer("revisionHistoryLimit")
    context.ignore(section, {"templateGeneration": "the swarm numbers versions itself"})
    return _finish(section, spec, metadata, context, asked)


def _finish(
    section: Reader, spec: ServiceSpec, metadata: Metadata, context: Context, asked: Asked
) -> list[ObjectName]:
    scope = read_template(section, spec, metadata, context)
    check_selector(section, scope.labels)
    section.done()
    return add_service(asked, metadata, spec, scope)


def _without_spec(item: Reader) -> list[ObjectName]:
    item.fault("spec", "is missing", "a pod template")
    return []


def _read_size(section: Reader, spec: ServiceSpec, asked: Asked) -> None:
    spec.replicated.replicas = section.integer("replicas", 1)
    if not section.has("replicas"):
        asked.unsized.append(spec.name)
