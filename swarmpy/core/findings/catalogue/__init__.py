"""Every code with its severity and its sentences, in one module for each topic."""

from importlib import import_module

from swarmpy.core.findings.finding import KINDS, Kind
from swarmpy.core.findings.policy import REFUSABLE_VERBOSE_CODES, THRESHOLDS

RETIRED_CODES = frozenset(
    {
        "ConditionNotAwaited",
        "DependencyRequired",
        "MaintenancePageUnsupported",
        "NameWithNetwork",
        "RabbitmqHostname",
    }
)
"""Released warnings that no longer occur. Files may still silence them."""


def all_kinds() -> dict[str, Kind]:
    """Import every topic, and return the kinds by code."""
    from pkgutil import iter_modules  # noqa: PLC0415  rarely needed

    for module in iter_modules(__path__):
        import_module(f"{__name__}.{module.name}")
    return KINDS


def fail_on_values() -> list[str]:
    """Return what a stack's `fail_on` can list."""
    printed = (code for code, kind in all_kinds().items() if not kind.verbose)
    return [*THRESHOLDS, *printed, *REFUSABLE_VERBOSE_CODES]
