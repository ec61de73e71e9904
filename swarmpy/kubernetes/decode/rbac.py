"""Decodes ServiceAccount, Role, ClusterRole, RoleBinding and ClusterRoleBinding."""

from __future__ import annotations

from collections.abc import Iterator

from swarmpy.core.auth.rbac import USER
from swarmpy.kubernetes.decode.context import Context
from swarmpy.kubernetes.decode.metadata import Metadata
from swarmpy.kubernetes.decode.request import Asked
from swarmpy.manifest.reader import Reader
from swarmpy.pb.access_pb2 import AccessRule, AccountSpec, RoleBindingSpec, RoleSpec
from swarmpy.pb.control_pb2 import ObjectName

SYSTEM = "system:"
OF_ACCOUNT = {
    "secrets": "tokens are created on demand with `create token NAME`",
    "imagePullSecrets": "set registry credentials with `swarmpy registry login`",
    "automountServiceAccountToken": "pods get no service account token",
}
OF_ROLE = {"aggregationRule": "list the rules in the role itself"}


def read_service_account(
    item: Reader, metadata: Metadata, context: Context, asked: Asked
) -> list[ObjectName]:
    context.ignore(item, OF_ACCOUNT)
    spec = AccountSpec(name=metadata.stored_name, labels=metadata.labels)
    asked.stack(metadata).accounts.append(spec)
    return [ObjectName(kind="account", name=spec.name)]


def read_role(item: Reader, metadata: Metadata, context: Context, asked: Asked) -> list[ObjectName]:
    spec = _role(item, metadata.stored_name, metadata, context)
    asked.stack(metadata).roles.append(spec)
    return [ObjectName(kind="role", name=spec.name)]


def read_cluster_role(
    item: Reader, metadata: Metadata, context: Context, asked: Asked
) -> list[ObjectName]:
    spec = _role(item, metadata.name, metadata, context)
    asked.roles.append(spec)
    return [ObjectName(kind="role", name=spec.name)]


def read_role_binding(
    item: Reader, metadata: Metadata, _context: Context, asked: Asked
) -> list[ObjectName]:
    spec = _binding(item, metadata.stored_name, metadata)
    asked.stack(metadata).role_bindings.append(spec)
    return [ObjectName(kind="role binding", name=spec.name)]


def read_cluster_role_binding(
    item: Reader, metadata: Metadata, _context: Context, asked: Asked
) -> list[ObjectName]:
    spec = _binding(item, metadata.name, metadata)
    asked.role_bindings.append(spec)
    return [ObjectName(kind="role binding", name=spec.name)]


def _role(item: Reader, stored_name: str, metadata: Metadata, context: Context) -> RoleSpec:
    context.ignore(item, OF_ROLE)
    rules = list(_rules(item, context))
    return RoleSpec(name=stored_name, labels=metadata.labels, rules=rules)


def _rules(item: Reader, context: Context) -> Iterator[AccessRule]:
    for rule in item.readers("rules"):
        context.ignore(rule, {"nonResourceURLs": "rules only apply to resources"})
        found = AccessRule(
            verbs=rule.texts("verbs"),
            groups=rule.texts("apiGroups"),
            resources=rule.texts("resources"),
            names=rule.texts("resourceNames"),
        )
        if found.resources or not rule.has("nonResourceURLs"):
            yield found


def _binding(item: Reader, stored_name: str, metadata: Metadata) -> RoleBindingSpec:
    spec = RoleBindingSpec(name=stored_name, labels=metadata.labels)
    role = item.section("roleRef")
    if role is None:
        item.fault("roleRef", "is missing", "the role to bind, as {kind: Role, name: NAME}")
        return spec
    role.text("apiGroup")
    prefix = stored_name.removesuffix(metadata.name)
    prefixes = {"ClusterRole": "", **({"Role": prefix} if prefix else {})}
    spec.role = role.choice("kind", prefixes, "") + role.text("name")
    role.done()
    for subject in item.readers("subjects"):
        _add_subject(spec, subject, metadata.namespace)
    return spec


def _add_subject(spec: RoleBindingSpec, subject: Reader, namespace: str) -> None:
    subject.text("apiGroup")
    name, home = subject.text("name"), subject.text("namespace", namespace)
    match subject.choice("kind", {one: one for one in ("ServiceAccount", "User", "Group")}, "User"):
        case "ServiceAccount":
            spec.users.append(f"{USER}{home}:{name}")
            return
        case "Group":
            spec.groups.append(name)
        case _:
            spec.users.append(name)
    if not name.startswith(SYSTEM):
        what = f"no user or group {name!r} exists; create a ServiceAccount for each person"
        subject.problems.warn(subject.place_of("name"), subject.path_of("name"), what)
