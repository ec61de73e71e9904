"""Every code with its severity and its sentences, in one module for each topic."""

from collections.abc import Iterable
from importlib import import_module

from swarmpy.core.findings.finding import KINDS, Kind
from swarmpy.core.findings.policy import REFUSABLE_VERBOSE_CODES, THRESHOLDS
from swarmpy.errors import InvalidInput

REMOVED_CODES = frozenset(
    {
        "BackendTlsUnsupported",
        "ConditionNotAwaited",
        "DependencyRequired",
        "FilesNotSent",
        "MaintenancePageUnsupported",
        "NameWithNetwork",
        "OutcomeNotAwaited",
        "RabbitmqHostname",
        "SettingsKept",
        "TrustedHeadersUnsupported",
        "UndeclaredObjectsRemoved",
        "VolumesDeleted",
    }
)
"""Codes that no finding has, but that a stored stack or a followed repository can still list in
`silence` or `fail_on`. They are ignored there, while any other unknown code is a typing error.
"""


def all_kinds() -> dict[str, Kind]:
    """Import every topic, and return the kinds by code."""
    from pkgutil import iter_modules  # noqa: PLC0415  rarely needed

    for module in iter_modules(__path__):
        import_module(f"{__name__}.{module.name}")
    return KINDS


def accepted_codes(values: Iterable[str]) -> list[str]:
    """Parse the values of --accept, each of which can list several codes. Raises InvalidInput."""
    text = values if isinstance(values, str) else ",".join(values)
    codes = text.replace(",", " ").split()
    for code in codes:
        if code not in all_kinds():
            raise InvalidInput(f"invalid --accept {code!r}: no such code", remedy=_suggestion(code))
    return codes


def _suggestion(code: str) -> str:
    from difflib import get_close_matches  # noqa: PLC0415  rarely needed

    by_lower = {known.lower(): known for known in all_kinds()}
    if similar := get_close_matches(code.lower(), by_lower, n=1):
        return f"did you mean {by_lower[similar[0]]!r}?"
    return "use the code in brackets at the end of a finding, such as RouteExposed"


def fail_on_values() -> list[str]:
    """Return what a stack's `fail_on` can list."""
    printed = (code for code, kind in all_kinds().items() if not kind.verbose)
    return [*THRESHOLDS, *printed, *REFUSABLE_VERBOSE_CODES]
