"""Every code with its severity and its sentences, in one module for each topic."""

from importlib import import_module

from swarmpy.core.findings.finding import KINDS, Kind

RETIRED_CODES = frozenset({"NameWithNetwork", "RabbitmqHostname"})
"""Released warnings that no longer occur. Files may still silence them."""


def all_kinds() -> dict[str, Kind]:
    """Import every topic, and return the kinds by code."""
    from pkgutil import iter_modules  # noqa: PLC0415  rarely needed

    for module in iter_modules(__path__):
        import_module(f"{__name__}.{module.name}")
    return KINDS
