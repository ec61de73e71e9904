"""Decodes Deployment, ReplicaSet, ReplicationController and DaemonSet.

This module also reads what all workloads share: the selector, pod template and update strategy.

Deployments of extensions/v1beta1 keep their old defaults: no selector is needed, and there is no
progress deadline.
Source:
https://github.com/kubernetes/kubernetes/blob/v1.15.0/pkg/apis/extensions/v1beta1/defaults.go
"""

from collections.abc import Mapping

from swarmpy.core.model.labels import selects
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.metadata import Metadata, read_metadata, read_selector
from swarmpy.kubernetes.decode.pod.pod import read_pod
from swarmpy.kubernetes.decode.pod.scope import PodScope
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import GlobalMode, ServiceSpec
from swarmpy.pb.types_pb2 import Budget, UpdateConfig

ROLLING, RECREATE, ON_DELETE = "RollingUpdate", "Recreate", "OnDelete"
QUARTER = Budget(ratio=0.25)
ONE = Budget(count=1)


def read_min_ready_seconds(section: Reader, update: UpdateConfig) -> None:
    """Read `minReadySeconds`: how long a new pod must be ready to count as available."""
    update.monitor_s = section.integer("minReadySeconds")


def read_strategy(section: Reader, update: UpdateConfig, default: Budget) -> None:
    """Read the `strategy` of a Deployment."""
    read_min_ready_seconds(section, update)
    update.max_surge.CopyFrom(default)
    update.max_unavailable.CopyFrom(default)
    strategy = section.section("strategy")
    if strategy is None:
        return
    kinds = {ROLLING: ROLLING, RECREATE: RECREATE}
    if strategy.choice("type", kinds, ROLLING) == RECREATE:
        update.max_surge.CopyFrom(Budget(count=0))
        update.max_unavailable.CopyFrom(Budget(ratio=1))
        if strategy.has("rollingUpdate"):
            remedy = "remove it or change the type"
            strategy.error("rollingUpdate", "is not allowed with type Recreate", remedy=remedy)
    else:
        _read_budgets(strategy, update)
    strategy.done()


def read_update_strategy(section: Reader, spec: ServiceSpec) -> None:
    """Read the `updateStrategy` of a DaemonSet or StatefulSet."""
    read_min_ready_seconds(section, spec.update)
    spec.update.max_unavailable.CopyFrom(ONE)
    strategy = section.section("updateStrategy")
    if strategy is None:
        return
    kinds = {ROLLING: ROLLING, ON_DELETE: ON_DELETE}
    spec.update.on_delete = strategy.choice("type", kinds, ROLLING) == ON_DELETE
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
        annotations=metadata.stored_annotations,
        kind=kind,
    )


def read_template(
    item: Reader,
    spec: ServiceSpec,
    metadata: Metadata,
    context: DecodeContext,
    claims: Mapping[str, str] | None = None,
) -> PodScope:
    """Read the pod template of the workload spec `item` into `spec`, and return its scope."""
    template = item.section("template")
    if template is None:
        item.error("template", "is missing", "a pod template")
        return PodScope(context, spec.name, metadata.namespace, {}, {})
    pod_metadata = read_metadata(template, context, require_name=False)
    scope = PodScope(
        context,
        spec.name,
        metadata.namespace,
        pod_metadata.labels,
        pod_metadata.annotations,
        claims or {},
        selected=_selected_labels(item) or pod_metadata.labels,
    )
    read_pod(template, spec, scope)
    template.done()
    return scope


def _selected_labels(item: Reader) -> dict[str, str]:
    selector = item.section("selector")
    labels = selector.section("matchLabels") if selector else None
    return {key: text or "" for key, text in labels.texts_by_key().items()} if labels else {}


def check_selector(item: Reader, labels: Mapping[str, str]) -> None:
    """Record an error if the selector does not match the template's labels.

    The selector is optional, as in old API versions, where it defaults to those labels.
    """
    if item.has("selector") and not selects(read_selector(item, "selector"), labels):
        message = "does not match the pod template"
        item.error("selector", message, "labels from template.metadata.labels")


def add_pod_objects(
    builder: ApplyRequestBuilder, metadata: Metadata, scope: PodScope
) -> list[ObjectName]:
    """Add the volumes and configs that the pod template declares.

    Return those that are deleted with the workload, which excludes volumes that hold data.
    """
    stack = builder.stack(metadata)
    stack.volumes.extend(scope.volumes)
    stack.configs.extend(scope.configs)
    shares = [
        ObjectName(kind="volume", name=entry.name) for entry in scope.volumes if entry.options
    ]
    return [*(ObjectName(kind="config", name=entry.name) for entry in scope.configs), *shares]


def add_service(
    builder: ApplyRequestBuilder, metadata: Metadata, spec: ServiceSpec, scope: PodScope
) -> list[ObjectName]:
    """Add the service and the objects that its pods declare, and return their names."""
    builder.stack(metadata).services.append(spec)
    builder.add_networks(spec.task)
    return [ObjectName(kind="service", name=spec.name), *add_pod_objects(builder, metadata, scope)]


MAX_DEADLINE_S = 7 * 86400.0
"""The longest deadline that managers accept. Used for old Deployments, which had none."""
REVISIONS_MAX = 1000
EXTENSIONS_V1BETA1 = "extensions/v1beta1"


def read_deployment(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    """Read a Deployment of any API group. The defaults depend on its `apiVersion`."""
    section = item.section("spec")
    if section is None:
        return _report_missing_spec(item)
    is_legacy = item.text("apiVersion") == EXTENSIONS_V1BETA1
    spec = new_service(metadata, "Deployment")
    _read_replicas(section, spec, builder)
    read_strategy(section, spec.update, ONE if is_legacy else QUARTER)
    deadline_s = MAX_DEADLINE_S if is_legacy else 600
    spec.update.progress_deadline_s = min(
        section.integer("progressDeadlineSeconds", int(deadline_s), least=1), MAX_DEADLINE_S
    )
    kept = section.integer("revisionHistoryLimit", REVISIONS_MAX if is_legacy else 10)
    spec.revisions_kept = min(kept, REVISIONS_MAX)
    section.boolean("paused")  # The controller holds back a paused Deployment's new template.
    context.ignore(section, {"rollbackTo": "use `swarmpy service rollback`"})
    return _finish(section, spec, metadata, context, builder)


def read_replica_set(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    """Read a ReplicaSet. Unlike in Kubernetes, changing its template replaces running pods."""
    section = item.section("spec")
    if section is None:
        return _report_missing_spec(item)
    spec = new_service(metadata, "ReplicaSet")
    _read_replicas(section, spec, builder)
    read_min_ready_seconds(section, spec.update)
    return _finish(section, spec, metadata, context, builder)


def read_replication_controller(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    """Read a ReplicationController, whose selector is a plain label map."""
    section = item.section("spec")
    if section is None:
        return _report_missing_spec(item)
    spec = new_service(metadata, "ReplicationController")
    _read_replicas(section, spec, builder)
    read_min_ready_seconds(section, spec.update)
    selector = section.section("selector")
    scope = read_template(section, spec, metadata, context)
    selected = selector.texts_by_key() if selector else {}
    if not selected.items() <= dict(scope.labels).items():
        message = "does not match the pod template"
        section.error("selector", message, "labels from template.metadata.labels")
    section.done()
    return add_service(builder, metadata, spec, scope)


def read_daemon_set(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    """Read a DaemonSet: one pod on every eligible node."""
    section = item.section("spec")
    if section is None:
        return _report_missing_spec(item)
    spec = new_service(metadata)
    getattr(spec, "global").CopyFrom(GlobalMode())  # `global` is a Python keyword
    read_update_strategy(section, spec)
    section.integer("revisionHistoryLimit")
    context.ignore(section, {"templateGeneration": "the swarm numbers versions itself"})
    return _finish(section, spec, metadata, context, builder)


def _finish(
    section: Reader,
    spec: ServiceSpec,
    metadata: Metadata,
    context: DecodeContext,
    builder: ApplyRequestBuilder,
) -> list[ObjectName]:
    scope = read_template(section, spec, metadata, context)
    check_selector(section, scope.labels)
    section.done()
    return add_service(builder, metadata, spec, scope)


def _report_missing_spec(item: Reader) -> list[ObjectName]:
    item.error("spec", "is missing", "a pod template")
    return []


def _read_replicas(section: Reader, spec: ServiceSpec, builder: ApplyRequestBuilder) -> None:
    spec.replicated.replicas = section.integer("replicas", 1)
    if not section.has("replicas"):
        builder.unsized.append(spec.name)
