"""Selects the long tier's tests of the parts of the product that areas.toml lists."""

import fnmatch
import tomllib
from collections.abc import Iterable

from tests.tiers.stage import ROOT, Stage

AREAS: dict[str, list[str]] = tomllib.loads((ROOT / "tests/tiers/areas.toml").read_text())


def matching(files: Iterable[str], pattern: str) -> list[str]:
    """Return the files whose path below tests/ begins with the pattern."""
    return fnmatch.filter(files, f"tests/{pattern}*")


def in_areas(stages: list[Stage], areas: Iterable[str]) -> list[Stage]:
    """Limit each stage to the files of these areas, and leave out the stages that have none."""
    patterns = [pattern for area in areas for pattern in AREAS[area]]
    selected = []
    for stage in stages:
        files = {file for pattern in patterns for file in matching(stage.files, pattern)}
        if files:
            selected.append(stage.only(file for file in stage.files if file in files))
    return selected
