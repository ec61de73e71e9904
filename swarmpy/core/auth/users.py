"""The rules for users: their names, their invitations, and which roles a caller may grant.

A user is an account of one namespace, with a role binding there. Users of the same name in two
namespaces are unrelated, so the admin of one namespace can never obtain the rights of the other.
"""

import re
from collections.abc import Iterable, Iterator
from itertools import product
from typing import Final

from swarmpy.core.auth.rbac import ANY, BUILT_IN_ROLES, MEMBERS, Grant
from swarmpy.core.auth.service_accounts import DEFAULT_ACCOUNT
from swarmpy.errors import InvalidInput
from swarmpy.pb.access_pb2 import AccessQuestion, AccessRule
from swarmpy.pb.objects_pb2 import Account, RoleBinding

INVITATION_TTL_S: Final = 3 * 86400.0
INVITATION_TTL_MAX_S: Final = 30 * 86400.0
CREDENTIAL_TTL_S: Final = 90 * 86400.0
_STORED_NAME_MAX: Final = 63
_NAME: Final = re.compile(r"[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*")


def check_user_name(namespace: str, name: str) -> None:
    """Raise InvalidInput unless a user of the namespace can have this name."""
    length_max = _STORED_NAME_MAX - len(f"{namespace}_")
    if len(name) > length_max or not _NAME.fullmatch(name):
        raise InvalidInput(
            f"invalid user name {name[:100]!r}: expected up to {length_max} lowercase letters, "
            "digits, '-' or '.', with a letter or digit at both ends",
            remedy="use a name such as alice or alice.smith",
        )
    if name == DEFAULT_ACCOUNT:
        raise InvalidInput(
            f"the name {name!r} is reserved for the service account of pods",
            remedy="choose another name",
        )


def binding_name(namespace: str, name: str) -> str:
    """Return the stored name of the role binding that gives a user its role."""
    return f"{namespace}_swarmpy-user-{name}"


def is_of_user(row: object, namespace: str) -> bool:
    """Return whether an object is a user's account or the binding that gives it its role."""
    if isinstance(row, RoleBinding):
        return row.spec.name.startswith(binding_name(namespace, ""))
    return isinstance(row, Account) and row.HasField("user")


def member_permission(verb: str, namespace: str, name: str = "") -> AccessQuestion:
    return AccessQuestion(verb=verb, resource=MEMBERS, namespace=namespace, name=name)


def excess(wanted: Iterable[Grant], held: Iterable[Grant]) -> Iterator[AccessQuestion]:
    """Yield what `wanted` allows and `held` does not. A wildcard is covered only by a wildcard."""
    held = list(held)
    for grant in wanted:
        rules = [
            rule for one in held if one.namespace in {"", grant.namespace} for rule in one.rules
        ]
        for rule in grant.rules:
            for parts in product(rule.verbs, rule.groups, rule.resources, rule.names or [None]):
                if not any(_covers(candidate, *parts) for candidate in rules):
                    verb, group, resource, name = parts
                    yield AccessQuestion(
                        verb=verb,
                        group=group,
                        resource=resource,
                        name=name or "",
                        namespace=grant.namespace,
                    )


def only_views(grants: Iterable[Grant]) -> bool:
    """Return whether grants allow no more than the role view, and so need no pod security."""
    return not any(True for _ in excess(grants, [Grant("", BUILT_IN_ROLES["view"])]))


def _covers(rule: AccessRule, verb: str, group: str, resource: str, name: str | None) -> bool:
    """`name` is None for all objects."""
    _, slash, part = resource.partition("/")
    resources = {ANY, resource, *([f"{ANY}/{part}"] if slash else ())}
    return (
        not {ANY, verb}.isdisjoint(rule.verbs)
        and not {ANY, group}.isdisjoint(rule.groups)
        and not resources.isdisjoint(rule.resources)
        and (not rule.names or name in list(rule.names))
    )
