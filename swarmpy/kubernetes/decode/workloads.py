"""Workloads that keep pods running: Deployment, ReplicaSet, ReplicationController, DaemonSet.

Deployments of extensions/v1beta1 need no selector and have no deadline, as they were.
Source: https://github.com/kubernetes/kubernetes/blob/v1.15.0/pkg/apis/extensions/v1beta1/defaults.go
"""

from __future__ import annotations

from swarmpy.kubernetes.decode.asked import Asked
from swarmpy.kubernetes.decode.context import Context
from swarmpy.kubernetes.decode.metadata import Metadata
from swarmpy.kubernetes.decode.strategy import (
    ONE,
    QUARTER,
    read_monitor,
    read_strategy,
    read_update_strategy,
)
from swarmpy.kubernetes.decode.workload import (
    add_service,
    check_selector,
    new_service,
    read_template,
)
from swarmpy.manifest.reader import Reader
from swarmpy.pb.control_pb2 import ObjectName
from swarmpy.pb.specs_pb2 import GlobalMode, ServiceSpec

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
