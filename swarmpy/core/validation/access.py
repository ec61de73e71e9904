"""Checks what a spec says about accounts, roles, and to whom they are bound."""

from __future__ import annotations

import re

from swarmpy.core.validation.errors import Faults
from swarmpy.pb.access_pb2 import AccountSpec, RoleBindingSpec, RoleSpec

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
