"""Encodes service accounts, roles and role bindings."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from swarmpy.core.auth.rbac import BUILT_IN_ROLES, USER_PREFIX
from swarmpy.core.auth.resources import ACCESS
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.columns import AGE, NAME
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import metadata, omit_empty
from swarmpy.pb.access_pb2 import AccessRule, RoleSpec
from swarmpy.pb.objects_pb2 import Role, RoleBinding

API_VERSION = f"{ACCESS}/v1"


def service_accounts(swarm: ClusterView) -> Iterator[Object]:
    for row in swarm.sources("accounts"):
        yield {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": _metadata(swarm, row)}


def roles(swarm: ClusterView) -> Iterator[Object]:
    return (_role(swarm, row, "Role") for row in swarm.rows("roles") if row.stack_id)


def cluster_roles(swarm: ClusterView) -> Iterator[Object]:
    """Yield the cluster roles, including the built-in ones."""
    rows = {row.spec.name: row for row in swarm.rows("roles") if not row.stack_id}
    built_in = {
        name: Role(id=name, spec=RoleSpec(name=name, rules=rules))
        for name, rules in BUILT_IN_ROLES.items()
    }
    return (_role(swarm, row, "ClusterRole") for row in {**built_in, **rows}.values())


def role_bindings(swarm: ClusterView) -> Iterator[Object]:
    rows = swarm.rows("role_bindings")
    return (_binding(swarm, row, "RoleBinding") for row in rows if row.stack_id)


def cluster_role_bindings(swarm: ClusterView) -> Iterator[Object]:
    rows = swarm.rows("role_bindings")
    return (_binding(swarm, row, "ClusterRoleBinding") for row in rows if not row.stack_id)


def _metadata(swarm: ClusterView, row: Any) -> Object:
    namespace = swarm.namespace(row.stack_id) if row.stack_id else ""
    name = swarm.name(row.spec.name, row.stack_id)
    return metadata(row, name, namespace=namespace, labels=row.spec.labels)


def _role(swarm: ClusterView, row: Role, kind: str) -> Object:
    rules = [*map(_rule, row.spec.rules)]
    header = {"apiVersion": API_VERSION, "kind": kind, "metadata": _metadata(swarm, row)}
    return {**header, "rules": rules}


def _rule(rule: AccessRule) -> Object:
    return {
        "apiGroups": [*rule.groups],
        "resources": [*rule.resources],
        "verbs": [*rule.verbs],
        **omit_empty(resourceNames=[*rule.names]),
    }


def _binding(swarm: ClusterView, row: RoleBinding, kind: str) -> Object:
    role = swarm.name(row.spec.role, row.stack_id)
    is_namespaced = role != row.spec.role
    return {
        "apiVersion": API_VERSION,
        "kind": kind,
        "metadata": _metadata(swarm, row),
        "roleRef": {
            "apiGroup": ACCESS,
            "kind": "Role" if is_namespaced else "ClusterRole",
            "name": role,
        },
        "subjects": [*_subjects(row.spec.users, "User"), *_subjects(row.spec.groups, "Group")],
    }


def _subjects(names: Iterable[str], kind: str) -> Iterator[Object]:
    for name in names:
        namespace, colon, account = name.removeprefix(USER_PREFIX).partition(":")
        if name.startswith(USER_PREFIX) and colon:
            yield {"kind": "ServiceAccount", "name": account, "namespace": namespace}
        else:
            yield {"kind": kind, "name": name, "apiGroup": ACCESS}


def _role_of(binding: Object, _now_s: float) -> str:
    return f"{binding['roleRef']['kind']}/{binding['roleRef']['name']}"


def _subject_names(binding: Object, _now_s: float) -> str:
    return ",".join(
        f"{subject['namespace']}/{subject['name']}" if "namespace" in subject else subject["name"]
        for subject in binding.get("subjects", ())
    )


SERVICE_ACCOUNT_COLUMNS = ROLE_COLUMNS = (NAME, AGE)
ROLE_BINDING_COLUMNS = (
    NAME,
    Column("ROLE", _role_of),
    AGE,
    Column("SUBJECTS", _subject_names, wide=True),
)
