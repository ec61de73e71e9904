"""Checks what a spec says about accounts, roles, and to whom they are bound.

Checks what people say of a registry.
"""

from __future__ import annotations

import re

from swarmpy.core.container.images import registry_name
from swarmpy.core.validation.errors import Faults
from swarmpy.pb.access_pb2 import AccountSpec, RoleBindingSpec, RoleSpec
from swarmpy.pb.control_pb2 import LoginRegistryRequest

TEXT_MAX_BYTES = 16 * 1024
"""Tokens of cloud registries have a few thousand bytes."""
_HOST = re.compile(
    r"[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?(:[0-9]{1,5})?|\[[0-9a-f:]+\](:[0-9]{1,5})?"
)


def validate_login(request: LoginRegistryRequest) -> None:
    """Raise InvalidInput, one line per fault, unless nodes could try this."""
    faults = Faults()
    if not _HOST.fullmatch(registry_name(request.registry)):
        faults.add("registry", f"is {request.registry!r}", "HOST or HOST:PORT", "correct it")
    if not request.username or len(request.username) > TEXT_MAX_BYTES:
        faults.add("username", "is empty or too long", "a user's name", "write it")
    if not request.password or len(request.password) > TEXT_MAX_BYTES:
        faults.add("password", "is empty or too long", "a password or token", "write it")
    try:
        request.password.decode()
    except UnicodeDecodeError:
        faults.add("password", "is no text", "UTF-8", "correct it")
    faults.raise_any()


NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.:-]{0,127}")
"""Kubernetes allows colons here: "system:metrics-server"."""


def check_account(spec: AccountSpec, faults: Faults) -> None:
    """Note everything that is wrong with an account's spec."""
    faults.check_name("name", spec.name)


def check_role(spec: RoleSpec, faults: Faults) -> None:
    """Note everything that is wrong with a role's spec."""
    _check_name(spec.name, faults)
    for i, rule in enumerate(spec.rules):
        for field in ("verbs", "groups", "resources"):
            if not getattr(rule, field):
                at = faults.under(f"rules[{i}]")
                at.add(field, "is empty, so it allows nothing", "at least one, or '*'", "add it")


def check_role_binding(spec: RoleBindingSpec, faults: Faults) -> None:
    """Note everything that is wrong with a role binding's spec."""
    _check_name(spec.name, faults)
    if not spec.role:
        faults.add("role", "is missing", "the name of a role", "add it")


def _check_name(name: str, faults: Faults) -> None:
    if not NAME.fullmatch(name):
        expected = "a letter or digit, then up to 127 letters, digits, '_', '.', ':' or '-'"
        faults.add("name", f"{name!r} is not a name", expected, "choose another name")
