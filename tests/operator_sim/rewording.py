"""Replaces every sentence of the catalogue, to show that no decision depends on one."""

import importlib
import pkgutil
from string import Formatter

from swarmpy.core.findings import catalogue
from swarmpy.core.findings.finding import KINDS


def reword(patch):
    """Leave only the placeholders of each message and remedy."""
    for module in pkgutil.iter_modules(catalogue.__path__):
        importlib.import_module(f"{catalogue.__name__}.{module.name}")
    for kind in KINDS.values():
        for part in ("message", "remedy"):
            names = (name for _, name, _, _ in Formatter().parse(getattr(kind, part)) if name)
            patch.setattr(kind, part, " ".join(["reworded", *(f"{{{name}}}" for name in names)]))
