"""Every code with its severity and its sentences, in one module for each topic."""

import re
from collections.abc import Iterable
from copy import deepcopy
from functools import cache
from importlib import import_module

from swarmpy.core.findings.finding import CAUSE, KINDS, Kind, demoted, is_risk
from swarmpy.core.findings.policy import REFUSABLE_VERBOSE_CODES, THRESHOLDS
from swarmpy.core.findings.risks import RISKS
from swarmpy.errors import InvalidInput
from swarmpy.pb.findings_pb2 import Finding

REMOVED_CODES = frozenset(
    {
        "BackendTlsUnsupported",
        "ConditionNotAwaited",
        "DependencyRequired",
        "FilesNotSent",
        "MaintenancePageUnsupported",
        "NameWithNetwork",
        "OpenIdentityHeader",
        "IngressClassUndefined",
        "RunAsNonRootIgnored",
        "OutcomeNotAwaited",
        "RabbitmqHostname",
        "RestorePointUploading",
        "SettingsKept",
        "TrustedHeadersUnsupported",
        "UndeclaredObjectsRemoved",
        "VolumesDeleted",
    }
)
"""Codes that no finding has, but that a stored stack or a followed repository can still list in
`silence` or `fail_on`. They are ignored there, while any other unknown code is a typing error.
"""
FORMERLY_SILENCED = frozenset(
    {"NoRestorePoint", "OverrideNotRead", "TagMoved", "TagMovedSinceRemoval"}
)
"""Risks that were no risks in 0.7, so that `silence` can still list them. That accepts none."""


@cache
def all_kinds() -> dict[str, Kind]:
    """Import every topic, and return the kinds by name."""
    from pkgutil import iter_modules  # noqa: PLC0415  rarely needed

    for module in iter_modules(__path__):
        import_module(f"{__name__}.{module.name}")
    return KINDS


def accepted_codes(values: Iterable[str]) -> list[str]:
    """Parse the values of --accept into items of the form CODE or CODE:OBJECT.

    A value can list several items. Raises InvalidInput.
    """
    items: list[str] = []
    for value in [values] if isinstance(values, str) else values:
        # An object can be a path with a comma or a space in it.
        separator = r",\s*(?=[A-Z][A-Za-z]+(?:[:,]|$))" if ":" in value else r"[,\s]+"
        items += filter(None, re.split(separator, value.strip()))
    for item in items:
        code, colon, name = item.partition(":")
        if remedy := correction_of_code(code):
            raise InvalidInput(f"invalid --accept {item!r}: no such code", remedy=remedy)
        if colon and not name:
            raise InvalidInput(
                f"invalid --accept {item!r}: the object is empty", remedy="write CODE:OBJECT"
            )
    return items


def correction_of_code(code: str) -> str:
    """Return what to write instead of an unknown code, or "" if the code exists."""
    kind = all_kinds().get(code)
    if code in RISKS or (kind is not None and kind.code == code):
        return ""
    if kind is not None:
        return f"use {kind.code}, which has this as one of its causes"
    return _suggestion(code)


def in_current_form(finding: Finding) -> Finding:
    """Return a finding of a 0.7 leader with the code and the severity that it has now."""
    kind = all_kinds().get(finding.code)
    if kind is None:
        return finding
    current = deepcopy(finding)
    if kind.code != finding.code:
        current.code, current.facts[CAUSE] = kind.code, kind.name
    return demoted(current, unless=kind.code in RISKS or not is_risk(finding))


def needs_confirmation(finding: Finding) -> bool:
    """Return whether a person at a terminal is asked about a finding that is no risk."""
    kind = all_kinds().get(finding.code)
    return kind is not None and kind.asks


def _suggestion(code: str) -> str:
    from difflib import get_close_matches  # noqa: PLC0415  rarely needed

    by_lower = {kind.code.lower(): kind.code for kind in all_kinds().values()}
    if similar := get_close_matches(code.lower(), by_lower, n=1):
        return f"did you mean {by_lower[similar[0]]!r}?"
    return "use the code in brackets at the end of a finding, such as RouteExposed"


def fail_on_values() -> list[str]:
    """Return what a stack's `fail_on` can list."""
    printed = (code for code, kind in all_kinds().items() if not kind.verbose)
    return [*THRESHOLDS, *RISKS, *printed, *REFUSABLE_VERBOSE_CODES]
