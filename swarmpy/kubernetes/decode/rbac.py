"""Decodes ServiceAccount, Role, ClusterRole, RoleBinding and ClusterRoleBinding."""

from collections.abc import Iterator

from swarmpy.core.auth import sso
from swarmpy.core.auth.rbac import USER_PREFIX
from swarmpy.core.findings.catalogue.manifest import NO_EFFECT
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.metadata import Metadata
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder
from swarmpy.manifest.reader import Reader
from swarmpy.pb.access_pb2 import AccessRule, AccountSpec, RoleBindingSpec, RoleSpec
from swarmpy.pb.control_pb2 import ObjectName

SYSTEM = "system:"
IGNORED_ACCOUNT_FIELDS = {
    "secrets": "tokens are created on demand with `create token NAME`",
    "imagePullSecrets": "set registry credentials with `swarmpy registry login --namespace`",
}
IGNORED_ROLE_FIELDS = {"aggregationRule": "list the rules in the role itself"}


def read_service_account(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    context.ignore(item, IGNORED_ACCOUNT_FIELDS)
    spec = AccountSpec(name=metadata.stored_name, labels=metadata.labels)
    if item.has("automountServiceAccountToken"):
        spec.no_automount = not item.boolean("automountServiceAccountToken")
    builder.stack(metadata).accounts.append(spec)
    return [ObjectName(kind="account", name=spec.name)]


def read_role(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    spec = _role(item, metadata.stored_name, metadata, context)
    builder.stack(metadata).roles.append(spec)
    return [ObjectName(kind="role", name=spec.name)]


def read_cluster_role(
    item: Reader, metadata: Metadata, context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    spec = _role(item, metadata.name, metadata, context)
    builder.roles.append(spec)
    return [ObjectName(kind="role", name=spec.name)]


def read_role_binding(
    item: Reader, metadata: Metadata, _context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    spec = _binding(item, metadata.stored_name, metadata)
    builder.stack(metadata).role_bindings.append(spec)
    return [ObjectName(kind="role binding", name=spec.name)]


def read_cluster_role_binding(
    item: Reader, metadata: Metadata, _context: DecodeContext, builder: ApplyRequestBuilder
) -> list[ObjectName]:
    spec = _binding(item, metadata.name, metadata)
    builder.role_bindings.append(spec)
    return [ObjectName(kind="role binding", name=spec.name)]


def _role(item: Reader, stored_name: str, metadata: Metadata, context: DecodeContext) -> RoleSpec:
    context.ignore(item, IGNORED_ROLE_FIELDS)
    rules = list(_rules(item))
    return RoleSpec(name=stored_name, labels=metadata.labels, rules=rules)


def _rules(item: Reader) -> Iterator[AccessRule]:
    for rule in item.readers("rules"):
        yield AccessRule(
            verbs=rule.texts("verbs"),
            groups=rule.texts("apiGroups"),
            resources=rule.texts("resources"),
            names=rule.texts("resourceNames"),
            paths=rule.texts("nonResourceURLs"),
        )


def _binding(item: Reader, stored_name: str, metadata: Metadata) -> RoleBindingSpec:
    spec = RoleBindingSpec(name=stored_name, labels=metadata.labels)
    role = item.section("roleRef")
    if role is None:
        item.error("roleRef", "is missing", "the role to bind, as {kind: Role, name: NAME}")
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
    name, subject_namespace = subject.text("name"), subject.text("namespace", namespace)
    match subject.choice(
        "kind", {kind: kind for kind in ("ServiceAccount", "User", "Group")}, "User"
    ):
        case "ServiceAccount":
            spec.users.append(f"{USER_PREFIX}{subject_namespace}:{name}")
            return
        case "Group":
            spec.groups.append(name)
        case _:
            spec.users.append(name)
    if not name.startswith((SYSTEM, sso.PREFIX)):
        message = (
            f"no user or group {name!r} exists; with single sign-on, write "
            f"{sso.PREFIX + name!r}, and otherwise use swarmpy user add"
        )
        subject.problems.warn(
            subject.position_of("name"), subject.path_of("name"), message, NO_EFFECT
        )
