"""What somebody may do: all that the rules of the roles bound to him allow, and nothing else.

Source: https://kubernetes.io/docs/reference/access-authn-authz/rbac/
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from swarmpy.core.auth.resources import ACCESS, CORE, RESOURCES
from swarmpy.errors import PermissionDenied
from swarmpy.pb.access_pb2 import AccessQuestion, AccessRule, RoleBindingSpec

ANY = "*"
EVERYTHING = AccessQuestion(verb=ANY, resource=ANY)
READ = ("get", "list", "watch")
USE = "use"
"""The verb for shared things that are referred to, and have no Kubernetes object."""
USER = "system:serviceaccount:"
"""Begins the name by which Kubernetes calls an account: system:serviceaccount:NAMESPACE:NAME."""
GROUP = "system:serviceaccounts"
SUPERUSERS = "system:masters"

_OF_SWARM = {"nodes", "persistentvolumes"}
_SHARED = [
    name
    for name, one in RESOURCES.items()
    if ACCESS not in one.groups and name not in {*_OF_SWARM, "secrets"}
]
_EDIT = [
    AccessRule(
        verbs=[*READ, "create", "update", "patch", "delete"],
        groups=[ANY],
        resources=[*_SHARED, "secrets", "pods/log", "pods/exec", "pods/portforward", "*/scale"],
    ),
    AccessRule(verbs=[USE], groups=[ANY], resources=["networks", "registrycredentials"]),
]
BUILT_IN: Mapping[str, Sequence[AccessRule]] = {
    "cluster-admin": [AccessRule(verbs=[ANY], groups=[ANY], resources=[ANY])],
    "view": [AccessRule(verbs=READ, groups=[ANY], resources=[*_SHARED, "pods/log"])],
    "edit": _EDIT,
    "admin": _EDIT,
}
"""Cluster roles that are there without anybody making them."""


@dataclass(frozen=True, slots=True)
class Grant:
    """The rules of one role, where they hold."""

    namespace: str
    """Empty: in all of them, and for what is in none."""
    rules: Sequence[AccessRule]


@dataclass(frozen=True, slots=True)
class Rights:
    """What one user may do."""

    user: str
    """The Kubernetes user name: "system:serviceaccount:shop:viewer"."""
    grants: tuple[Grant, ...]

    def allow(self, question: AccessQuestion) -> bool:
        return allows(self.grants, question)

    def require(self, questions: Iterable[AccessQuestion]) -> None:
        """Raise PermissionDenied, which names the rule that is missing, unless all is allowed."""
        for question in questions:
            if not self.allow(question):
                raise PermissionDenied(
                    f"{self.user} may not {told(question)}",
                    remedy=f"bind a role to it that has the rule {rule_for(question)}",
                )


def grants_to(
    user: str,
    bindings: Iterable[tuple[str, RoleBindingSpec]],
    roles: Mapping[str, Sequence[AccessRule]],
    explicit_groups: Sequence[str] = (),
) -> list[Grant]:
    """Return what is granted to the account that Kubernetes calls `user`. Bindings come with their
    namespace, or "" for those of no stack; a binding to a role that is not there grants nothing.

    As in Kubernetes' impersonation, `explicit_groups` replace the groups of a service account.
    """
    groups = {*explicit_groups, "system:authenticated"}
    if SUPERUSERS in groups:
        return [Grant("", BUILT_IN["cluster-admin"])]
    if not explicit_groups and (account := service_account(user)):
        groups |= {GROUP, f"{GROUP}:{account[0]}"}
    known = {**BUILT_IN, **roles}
    return [
        Grant(where, known[binding.role])
        for where, binding in bindings
        if binding.role in known and (user in binding.users or groups & {*binding.groups})
    ]


def service_account(user: str) -> tuple[str, str] | None:
    """Return the namespace and name in a service account's user name; None for other users."""
    namespace, _, name = user.removeprefix(USER).partition(":")
    return (namespace, name) if user.startswith(USER) and namespace and name else None


def needed_to_impersonate(user: str, groups: Iterable[str]) -> Iterator[AccessQuestion]:
    """Yield the permissions that a caller needs in order to act as a user and as groups."""
    if account := service_account(user):
        namespace, name = account
        yield AccessQuestion(
            verb="impersonate", resource="serviceaccounts", namespace=namespace, name=name
        )
    else:
        yield AccessQuestion(verb="impersonate", resource="users", name=user)
    yield from (AccessQuestion(verb="impersonate", resource="groups", name=one) for one in groups)


def allows(grants: Iterable[Grant], question: AccessQuestion) -> bool:
    """Say whether any of the grants allows what is asked."""
    return any(
        grant.namespace in {"", question.namespace} and _fits(rule, question)
        for grant in grants
        for rule in grant.rules
    )


def _fits(rule: AccessRule, question: AccessQuestion) -> bool:
    resource, slash, part = question.resource.partition("/")
    resources = {ANY, question.resource, *([f"{ANY}/{part}"] if slash else ())}
    return (
        not {ANY, question.verb}.isdisjoint(rule.verbs)
        and not {ANY, *groups_of(resource)}.isdisjoint(rule.groups)
        and not resources.isdisjoint(rule.resources)
        and (not rule.names or question.name in rule.names)
    )


def groups_of(resource: str) -> tuple[str, ...]:
    """Return the API groups of a resource; what is not known is in that of pods."""
    if resource == ANY:
        return (ANY,)
    known = RESOURCES.get(resource.partition("/")[0])
    return known.groups if known else (CORE,)


def told(question: AccessQuestion) -> str:
    """Return what is asked, for people: 'list pods in namespace "shop"'."""
    if question == EVERYTHING:
        return "do this: it is for those who may do everything"
    what = f"{question.verb} {question.resource}"
    if question.name:
        what += f" {question.name!r}"
    where = f"namespace {question.namespace!r}" if question.namespace else "every namespace"
    return f"{what} in {where}"


def rule_for(question: AccessQuestion) -> str:
    """Return the rule that would allow it, as a manifest writes it."""
    asked = {
        "apiGroups": groups_of(question.resource)[0],
        "resources": question.resource,
        "verbs": question.verb,
    }
    return "{" + ", ".join(f'{key}: ["{value}"]' for key, value in asked.items()) + "}"
