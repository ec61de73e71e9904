"""Validates registry logins, accounts, roles and role bindings."""

import re

from swarmpy.core.container.images import has_registry
from swarmpy.core.container.logins import login_prefix
from swarmpy.core.validation.errors import LONG_NAME, ErrorList
from swarmpy.pb.access_pb2 import AccountSpec, RoleBindingSpec, RoleSpec
from swarmpy.pb.control_pb2 import LoginRegistryRequest

TEXT_MAX_BYTES = 16 * 1024
"""Tokens of cloud registries have a few thousand bytes."""
_PREFIX = re.compile(
    r"([a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?|\[[0-9a-f:]+\])(:[0-9]{1,5})?"
    r"(/[a-z0-9][a-z0-9._-]{0,254}){0,32}"
)


def validate_login(request: LoginRegistryRequest) -> None:
    """Raise InvalidInput if the registry or the credentials are malformed."""
    errors = ErrorList()
    prefix = login_prefix(request.registry)
    if not _PREFIX.fullmatch(prefix) or ("/" in prefix and not has_registry(prefix)):
        expected = "HOST[:PORT][/PATH] without a tag, such as ghcr.io or docker.io/team"
        errors.add("registry", f"is {request.registry!r}", expected, "correct it")
    if request.namespace:
        errors.check_name("namespace", request.namespace)
    if not request.username or len(request.username) > TEXT_MAX_BYTES:
        errors.add("username", "is empty or too long", "a user name", "set it")
    if not request.password or len(request.password) > TEXT_MAX_BYTES:
        errors.add("password", "is empty or too long", "a password or token", "set it")
    try:
        request.password.decode()
    except UnicodeDecodeError:
        errors.add("password", "is not valid text", "UTF-8", "correct it")
    errors.raise_any()


NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.:-]{0,127}")
"""Kubernetes allows colons here: "system:metrics-server"."""


def check_account(spec: AccountSpec, errors: ErrorList) -> None:
    """Validate an account spec."""
    errors.check_name("name", spec.name, LONG_NAME)


def check_role(spec: RoleSpec, errors: ErrorList) -> None:
    """Validate a role spec."""
    _check_name(spec.name, errors)
    for i, rule in enumerate(spec.rules):
        for field in ("verbs",) if rule.paths else ("verbs", "groups", "resources"):
            if not getattr(rule, field):
                at = errors.under(f"rules[{i}]")
                at.add(field, "is empty and allows nothing", "at least one entry or '*'", "add one")


def check_role_binding(spec: RoleBindingSpec, errors: ErrorList) -> None:
    """Validate a role binding spec."""
    _check_name(spec.name, errors)
    if not spec.role:
        errors.add("role", "is missing", "the name of a role", "add it")


def _check_name(name: str, errors: ErrorList) -> None:
    if not NAME.fullmatch(name):
        expected = "a letter or digit, then up to 127 letters, digits, '_', '.', ':' or '-'"
        errors.add("name", f"{name!r} is not a valid name", expected, "choose another name")
