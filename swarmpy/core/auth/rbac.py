"""Role-based access control (RBAC): a user may do only what the roles bound to them allow.

Source: https://kubernetes.io/docs/reference/access-authn-authz/rbac/
"""

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from swarmpy.core.auth.resources import ACCESS, CORE, RESOURCES
from swarmpy.errors import PermissionDenied, SwarmPyError
from swarmpy.pb.access_pb2 import AccessQuestion, AccessRule, RoleBindingSpec

ANY = "*"
EVERYTHING = AccessQuestion(verb=ANY, resource=ANY)
READ = ("get", "list", "watch")
USE = "use"
"""The verb for referring to shared resources that have no Kubernetes object."""
MEMBERS = "members"
"""The resource for the users of a namespace."""
USER_PREFIX = "system:serviceaccount:"
"""Prefix of a service account's user name: system:serviceaccount:NAMESPACE:NAME."""
GROUP = "system:serviceaccounts"
SUPERUSERS = "system:masters"
AUTHENTICATED = "system:authenticated"
AUTHENTICATION, AUTHORIZATION = "authentication.k8s.io", "authorization.k8s.io"
REVIEW_TOKENS = AccessQuestion(verb="create", group=AUTHENTICATION, resource="tokenreviews")
REVIEW_ACCESS = AccessQuestion(verb="create", group=AUTHORIZATION, resource="subjectaccessreviews")
SYSTEM_NAMESPACE = "kube-system"

_CLUSTER_SCOPED = {
    "nodes", "persistentvolumes", "storageclasses", "ingressclasses", "priorityclasses",
    "customresourcedefinitions", "mutatingwebhookconfigurations", "validatingwebhookconfigurations",
    "apiservices", "csidrivers", "runtimeclasses", "validatingadmissionpolicies",
    "validatingadmissionpolicybindings",
}  # fmt: skip
_READ_ONLY = ["endpoints", "endpointslices", "limitranges", "resourcequotas"]
"""Writing these would let an account lift its own limits or redirect traffic."""
_SHARED = [
    name
    for name, item in RESOURCES.items()
    if ACCESS not in item.groups and name not in {*_CLUSTER_SCOPED, *_READ_ONLY, "secrets"}
]
_CONNECTIONS = ("pods/exec", "pods/portforward", "pods/proxy", "services/proxy")
_EDIT = [
    AccessRule(
        verbs=[*READ, "create", "update", "patch", "delete"],
        groups=[ANY],
        resources=[*_SHARED, "secrets", "pods/log", *_CONNECTIONS, "*/scale"],
    ),
    AccessRule(
        verbs=["create"],
        groups=[ANY],
        resources=["persistentvolumeclaims/backup", "persistentvolumeclaims/restore"],
    ),
    AccessRule(verbs=READ, groups=[ANY], resources=_READ_ONLY),
    AccessRule(verbs=["list", "create", "delete"], groups=[ANY], resources=["images"]),
    AccessRule(verbs=[USE], groups=[ANY], resources=["networks", "registrycredentials"]),
]
_HEALTH_PATHS = ("/healthz", "/livez", "/readyz")
_PUBLIC = AccessRule(verbs=["get"], paths=[*_HEALTH_PATHS, "/version", "/version/"])
_DISCOVERY = AccessRule(
    verbs=["get"],
    paths=sorted([*_PUBLIC.paths, "/api", "/api/*", "/apis", "/apis/*", "/openapi", "/openapi/*"]),
)
_SELF_REVIEWS = [
    AccessRule(
        verbs=["create"],
        groups=[AUTHORIZATION],
        resources=["selfsubjectaccessreviews", "selfsubjectrulesreviews"],
    ),
    AccessRule(verbs=["create"], groups=[AUTHENTICATION], resources=["selfsubjectreviews"]),
]
BUILT_IN_ROLES: Mapping[str, Sequence[AccessRule]] = {
    "cluster-admin": [
        AccessRule(verbs=[ANY], groups=[ANY], resources=[ANY]),
        AccessRule(verbs=[ANY], paths=[ANY]),
    ],
    "view": [
        AccessRule(
            verbs=READ, groups=[ANY], resources=[*_SHARED, *_READ_ONLY, "pods/log", "images"]
        )
    ],
    "edit": _EDIT,
    "admin": [
        *_EDIT,
        AccessRule(verbs=["get", "watch"], groups=[ANY], resources=["images"]),  # to grant view
        AccessRule(verbs=["list", "create", "delete"], groups=[ANY], resources=[MEMBERS]),
        AccessRule(
            verbs=["create"], groups=[AUTHORIZATION], resources=["localsubjectaccessreviews"]
        ),
    ],
    "system:auth-delegator": [
        AccessRule(verbs=[one.verb], groups=[one.group], resources=[one.resource])
        for one in (REVIEW_TOKENS, REVIEW_ACCESS)
    ],
    "system:basic-user": _SELF_REVIEWS,
    "system:discovery": [_DISCOVERY],
    "system:monitoring": [
        AccessRule(
            verbs=["get"],
            paths=sorted([*_HEALTH_PATHS, *(f"{path}/*" for path in _HEALTH_PATHS), "/metrics"]),
        ),
        AccessRule(verbs=["get"], groups=[CORE], resources=["nodes/metrics"]),
    ],
    "system:public-info-viewer": [_PUBLIC],
}
"""The built-in cluster roles."""
SYSTEM_NAMESPACE_ROLES: Mapping[str, Sequence[AccessRule]] = {
    f"{SYSTEM_NAMESPACE}_extension-apiserver-authentication-reader": [
        AccessRule(
            verbs=READ,
            groups=[CORE],
            resources=["configmaps"],
            names=["extension-apiserver-authentication"],
        )
    ]
}
"""The built-in roles of the namespace kube-system, by their stored names."""
NAMESPACE_ROLES = ("view", "edit", "admin")
"""The built-in roles that are meant to be bound in a namespace, smallest first."""
STACK_RESOURCES = (
    "deployments", "daemonsets", "statefulsets", "replicasets", "replicationcontrollers", "jobs",
    "pods", "cronjobs", "configmaps", "secrets", "persistentvolumeclaims", "ingresses", "networks",
)  # fmt: skip
"""What deploying a Compose file can create, change or remove."""
STACK_HISTORY_RESOURCES = ("deployments", "cronjobs", "configmaps", "ingresses")
"""What the revisions of a stack reveal."""


@dataclass(frozen=True, slots=True)
class Grant:
    """The rules of one role and the namespace in which they apply."""

    namespace: str
    """Empty for all namespaces and for cluster-scoped resources."""
    rules: Sequence[AccessRule]


@dataclass(frozen=True, slots=True)
class Authorizer:
    """Authorizes the requests of one user."""

    user: str
    """The Kubernetes user name: "system:serviceaccount:shop:viewer"."""
    grants: tuple[Grant, ...]
    is_authenticated: bool = True

    def allows(self, question: AccessQuestion) -> bool:
        if allows(self.grants, question):
            return True
        if not question.path and not question.group:
            return False
        unbound = [_DISCOVERY, *_SELF_REVIEWS] if self.is_authenticated else [_PUBLIC]
        return allows([Grant("", unbound)], question)

    def digest(self) -> str:
        """Return a hash of the rules and their namespaces, which does not depend on their order."""
        rules = {
            (grant.namespace, rule.SerializeToString(deterministic=True))
            for grant in self.grants
            for rule in grant.rules
        }
        return hashlib.sha256(repr(sorted(rules)).encode()).hexdigest()

    def require(self, questions: Iterable[AccessQuestion]) -> None:
        """Raise PermissionDenied, naming the role that is needed, unless all are allowed."""
        missing: list[AccessQuestion] = []
        try:
            for question in questions:
                if not self.allows(question):
                    missing.append(question)  # noqa: PERF401  kept if the generator raises
        except SwarmPyError:  # from a generator; its details are only for those who got that far
            if not missing:
                raise
        if missing:
            first = EVERYTHING if EVERYTHING in missing else missing[0]
            remedy = remedy_for(first, missing) + _how_to_bind(self.user, first.namespace, missing)
            raise PermissionDenied(f"{self.user} may not {describe_request(first)}", remedy=remedy)


def grants_to(
    user: str,
    bindings: Iterable[tuple[str, RoleBindingSpec]],
    roles: Mapping[str, Sequence[AccessRule]],
    explicit_groups: Sequence[str] = (),
    *,
    implies_groups: bool = True,
) -> list[Grant]:
    """Return the grants of the Kubernetes user `user`.

    Each binding is paired with its namespace, or "" if it is cluster-scoped. A binding to a role
    that does not exist grants nothing. Without `implies_groups`, the user is only in
    `explicit_groups`.
    """
    groups = set(groups_of_user(user, explicit_groups) if implies_groups else explicit_groups)
    if SUPERUSERS in groups:
        return [Grant("", BUILT_IN_ROLES["cluster-admin"])]
    known = {**BUILT_IN_ROLES, **SYSTEM_NAMESPACE_ROLES, **roles}
    return [
        Grant(scope, known[binding.role])
        for scope, binding in bindings
        if binding.role in known and (user in binding.users or groups & {*binding.groups})
    ]


def groups_of_user(user: str, explicit_groups: Sequence[str] = ()) -> list[str]:
    """As in Kubernetes' impersonation, `explicit_groups` replace those of a service account."""
    account = None if explicit_groups else service_account(user)
    own = (GROUP, f"{GROUP}:{account[0]}") if account else explicit_groups
    return list(dict.fromkeys([*own, AUTHENTICATED]))


def service_account(user: str) -> tuple[str, str] | None:
    """Return the namespace and name in a service account's user name; None for other users."""
    namespace, _, name = user.removeprefix(USER_PREFIX).partition(":")
    return (namespace, name) if user.startswith(USER_PREFIX) and namespace and name else None


def needed_to_impersonate(user: str, groups: Iterable[str]) -> Iterator[AccessQuestion]:
    """Yield the permissions that a caller needs in order to act as a user and as groups."""
    if account := service_account(user):
        namespace, name = account
        yield AccessQuestion(
            verb="impersonate", resource="serviceaccounts", namespace=namespace, name=name
        )
    else:
        yield AccessQuestion(verb="impersonate", resource="users", name=user)
    yield from (AccessQuestion(verb="impersonate", resource="groups", name=item) for item in groups)


def needed_to_write(namespace: str, resources: Iterable[str]) -> list[AccessQuestion]:
    """Return the permissions to replace all objects of some resources in a namespace."""
    return [
        AccessQuestion(verb=verb, resource=resource, namespace=namespace)
        for resource in resources
        for verb in ("create", "patch", "delete", "get")
    ]


def needed_to_deploy(namespace: str) -> list[AccessQuestion]:
    """Return the permissions to plan, deploy, roll back or remove a stack.

    They do not depend on the file, because a deployment also removes what the file omits.
    """
    return needed_to_write(namespace, STACK_RESOURCES)


def allows(grants: Iterable[Grant], question: AccessQuestion) -> bool:
    """Return whether any of the grants allows the request."""
    return any(
        grant.namespace in {"", question.namespace} and _rule_matches(rule, question)
        for grant in grants
        for rule in grant.rules
    )


def _rule_matches(rule: AccessRule, question: AccessQuestion) -> bool:
    if question.path:
        return not {ANY, question.verb}.isdisjoint(rule.verbs) and any(
            question.path.startswith(path[:-1]) if path.endswith(ANY) else question.path == path
            for path in rule.paths
        )
    resource, slash, part = question.resource.partition("/")
    groups = (question.group,) if question.group else groups_of(resource)
    resources = {ANY, question.resource, *([f"{ANY}/{part}"] if slash else ())}
    return (
        not {ANY, question.verb}.isdisjoint(rule.verbs)
        and not {ANY, *groups}.isdisjoint(rule.groups)
        and not resources.isdisjoint(rule.resources)
        and (not rule.names or question.name in rule.names)
    )


def groups_of(resource: str) -> tuple[str, ...]:
    """Return the API groups of a resource. Unknown resources are in the core group."""
    if resource == ANY:
        return (ANY,)
    known = RESOURCES.get(resource.partition("/")[0])
    return known.groups if known else (CORE,)


def describe_request(question: AccessQuestion) -> str:
    """Describe a request for an error message: 'list pods in namespace "shop"'."""
    if question == EVERYTHING:
        return "do this: it requires cluster-admin permissions"
    if question.path:
        return f"{question.verb} the path {question.path!r}"
    what = f"{question.verb} {question.resource}"
    if question.name:
        what += f" {question.name!r}"
    scope = f"namespace {question.namespace!r}" if question.namespace else "every namespace"
    return f"{what} in {scope}"


def smallest_role(questions: Sequence[AccessQuestion]) -> str:
    """Return the smallest namespace role that has all these permissions, or "" if none has."""
    for role in NAMESPACE_ROLES:
        if all(allows([Grant("", BUILT_IN_ROLES[role])], question) for question in questions):
            return role
    return ""


def remedy_for(question: AccessQuestion, others: Iterable[AccessQuestion] = ()) -> str:
    """Return how to get a missing permission, together with `others` in the same namespace."""
    namespace = question.namespace
    if question == EVERYTHING:
        return "ask a cluster administrator to do it"
    if (question.verb, question.resource) == ("create", "namespaces") and question.name:
        return (
            "check the name, or ask a cluster administrator to create the namespace and to give "
            "you the role edit in it"
        )
    where = f"in namespace {namespace!r}" if namespace else "in every namespace"
    related = [question, *(other for other in others if other.namespace == namespace)]
    if role := smallest_role(related):
        is_single = all(item == question for item in related)
        rule = f", or for one with the rule {rule_for(question)}" if is_single else ""
        return f"ask for the role {role} {where}{rule}"
    special = next(item for item in related if not smallest_role([item]))
    return f"ask a cluster administrator for a role {where} with the rule {rule_for(special)}"


def _how_to_bind(user: str, namespace: str, missing: Sequence[AccessQuestion]) -> str:
    """Return the end of the remedy if the user belongs to another namespace, or else ""."""
    home, _, name = user.removeprefix(USER_PREFIX).partition(":")
    role = smallest_role([question for question in missing if question.namespace == namespace])
    if not (user.startswith(USER_PREFIX) and role) or namespace in {"", home}:
        return ""
    return (
        "; an invitation there is a separate user with its own context, and a cluster "
        f"administrator gives this user the role with: swarmpy kubectl create rolebinding "
        f"{home}-{name} -n {namespace} --clusterrole={role} --serviceaccount={home}:{name}"
    )


def rule_for(question: AccessQuestion) -> str:
    """Return the rule that would allow the request, in manifest syntax."""
    rule = {
        "apiGroups": question.group or groups_of(question.resource)[0],
        "resources": question.resource,
        "verbs": question.verb,
    }
    if question.path:
        rule = {"nonResourceURLs": question.path, "verbs": question.verb}
    return "{" + ", ".join(f'{key}: ["{value}"]' for key, value in rule.items()) + "}"
