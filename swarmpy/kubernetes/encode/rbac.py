"""Encodes service accounts, roles and role bindings."""

from collections.abc import Iterable, Iterator
from typing import Any

from swarmpy.core.auth.rbac import (
    BUILT_IN_ROLES,
    SYSTEM_NAMESPACE,
    SYSTEM_NAMESPACE_ROLES,
    USER_PREFIX,
)
from swarmpy.core.auth.resources import ACCESS
from swarmpy.core.auth.service_accounts import DEFAULT_ACCOUNT
from swarmpy.kubernetes.encode.built_in import built_in_metadata
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.columns import AGE, NAME
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import metadata, omit_empty, timestamp
from swarmpy.kubernetes.encode.node import all_stacks
from swarmpy.pb.access_pb2 import AccessRule, RoleSpec
from swarmpy.pb.objects_pb2 import Role, RoleBinding

API_VERSION = f"{ACCESS}/v1"


def service_accounts(swarm: ClusterView) -> Iterator[Object]:
    """Yield the accounts, and the implicit `default` of each namespace."""
    found = [_metadata(swarm, row) for row in swarm.rows("accounts")]
    explicit = {meta.get("namespace") for meta in found if meta["name"] == DEFAULT_ACCOUNT}
    found += (
        built_in_metadata(swarm, "ServiceAccount", DEFAULT_ACCOUNT, stack.name)
        | omit_empty(creationTimestamp=timestamp(stack.created_at_ms))
        for stack in all_stacks(swarm)
        if swarm.includes(stack.name) and stack.name not in explicit and not stack.removing
    )
    return ({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": meta} for meta in found)


def roles(swarm: ClusterView) -> Iterator[Object]:
    """Yield the roles of namespaces, including the built-in ones."""
    rows = {row.spec.name: row for row in swarm.rows("roles") if row.stack_id}
    yield from (_role(swarm, row, "Role") for row in rows.values())
    for stored_name, rules in SYSTEM_NAMESPACE_ROLES.items():
        if stored_name not in rows:
            meta = built_in_metadata(swarm, "Role", stored_name.partition("_")[2], SYSTEM_NAMESPACE)
            header = {"apiVersion": API_VERSION, "kind": "Role", "metadata": meta}
            yield {**header, "rules": [*map(_rule, rules)]}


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
    return omit_empty(
        apiGroups=[*rule.groups],
        resources=[*rule.resources],
        nonResourceURLs=[*rule.paths],
        verbs=[*rule.verbs],
        resourceNames=[*rule.names],
    )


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
