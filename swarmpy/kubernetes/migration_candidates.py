"""Selects the native objects that ApplyObjects created and that have no stored object yet.

Every leader runs this, so it does not import the encoders that migration.py needs.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from swarmpy.core.auth.users import is_of_user
from swarmpy.core.model.kubernetes.claims import is_retained
from swarmpy.core.model.service import STACK_LABEL
from swarmpy.core.model.volumes import data_kind, is_derived
from swarmpy.core.network.kubernetes_service import SHARED_NETWORKS
from swarmpy.core.routes.route_parts import is_further_part
from swarmpy.manager.auth.namespaces import name_of
from swarmpy.manager.deploy.history.stack_revisions import referenced_file_ids
from swarmpy.manager.kubernetes.derived import KIND_OF_TABLE, Part, owners_of
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.store.view import View

KINDS_OF_TABLE: Final[Mapping[str, tuple[str, ...]]] = {
    "configs": ("ConfigMap",),
    "volumes": ("PersistentVolumeClaim",),
    "load_balancers": ("Service",),
    "routes": ("Ingress",),
    "network_policies": ("NetworkPolicy",),
    "accounts": ("ServiceAccount",),
    "roles": ("Role", "ClusterRole"),
    "role_bindings": ("RoleBinding", "ClusterRoleBinding"),
    "cron_jobs": ("CronJob",),
    "services": (
        "HorizontalPodAutoscaler", "PodDisruptionBudget", "Deployment", "ReplicaSet",
        "ReplicationController", "DaemonSet", "StatefulSet", "Job", "Pod",
    ),
}  # fmt: skip
"""In the order of migration: an object comes after those that its derivation depends on.

Secrets are not migrated, because their values were written on the promise of being write-only.
"""
"""The Docker API creates objects with this label through ApplyObjects too."""


def candidates(view: View, namespace: str) -> Iterator[tuple[str, list[Any]]]:
    """Yield each table that has such objects in a namespace, with its rows. "" is cluster scope."""
    stacks = view.stacks.by("name", namespace)
    if namespace and (not stacks or stacks[0].removing):
        return
    stack_id = stacks[0].id if stacks else ""
    for table in KINDS_OF_TABLE if namespace else ("roles", "role_bindings"):
        if rows := _applied_rows(view, table, stack_id):
            yield table, rows


def _applied_rows(view: View, table: str, stack_id: str) -> list[Any]:
    """Return the rows that no stack file or `user add` defined and no stored object owns."""
    rows = view.table(table).by("stack_id", stack_id)
    revisions = view.stack_revisions.by("stack_id", stack_id) if rows else []
    if table == "configs":  # they can be many, and their ids are cheaper to compare than names
        deployed_ids = referenced_file_ids(view, stack_id)
        rows = [row for row in rows if row.id not in deployed_ids]
    if not rows:
        return []
    stack = view.stacks.find(stack_id)
    is_deployed = bool(revisions or (stack and stack.source))
    deployed = {spec.name for revision in revisions for spec in getattr(revision.spec, table)}

    def is_applied(row: Any) -> bool:
        name = name_of(row)
        if getattr(row, "removing", False) or name in deployed or is_further_part(name, deployed):
            return False
        is_from_docker = STACK_LABEL in getattr(row.spec, "labels", ())
        if is_from_docker or (stack is not None and not name.startswith(f"{stack.name}_")):
            return False
        if table == "volumes":  # a stack's volumes outlive the revisions that defined them
            is_per_slot = row.service_id or data_kind(row).is_per_slot
            return not (is_deployed or is_retained(row) or is_per_slot or is_derived(row))
        if table == "services":
            return not row.cron_job_id and has_pod_network(row.spec)
        if table == "cron_jobs":
            return has_pod_network(row.spec.job)
        is_downward_api = table == "configs" and row.spec.template  # it belongs to a workload
        return not (is_downward_api or getattr(row, "made_from", ""))

    if stack is not None:
        rows = [row for row in rows if not is_of_user(row, stack.name)]
    kind = KIND_OF_TABLE[table]
    return [
        row for row in rows if is_applied(row) and not owners_of(view, Part(kind, name_of(row)))
    ]


def has_pod_network(spec: ServiceSpec) -> bool:
    """Return whether a service came from a Kubernetes manifest, which attaches a shared network."""
    return any(attachment.network in SHARED_NETWORKS for attachment in spec.task.networks)
