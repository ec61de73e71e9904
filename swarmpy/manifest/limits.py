"""Limits on manifests, which bound the time and memory that loading can take."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager

from swarmpy.errors import InvalidManifest

INPUT_MAX_BYTES = 32 << 20
"""Per file, and for all the YAML files of a Compose project together."""
CONTENT_MAX_BYTES = 1 << 20
"""Per config or secret."""
WRITTEN_VALUES_MAX = 700_000
"""Keys, scalars, lists and mappings written in one file. Counting that many takes under 1 s."""
EXPANDED_VALUES_MAX = 2_000_000
EXPANDED_TEXT_MAX = 64 << 20
"""Values and characters after aliases, variables, `extends` and env files are expanded."""


@contextmanager
def gc_paused() -> Iterator[None]:
    """Pause the cyclic GC, which would scan a large tree again and again without freeing any."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


class ExpansionBudget:
    """Counts what a manifest expands to, so that a small file cannot produce a huge result."""

    def __init__(self) -> None:
        self.values = 0
        self.characters = 0

    def charge(self, where: object, values: int = 0, characters: int = 0) -> None:
        """Add to the totals. Raises InvalidManifest, naming `where`, if one exceeds its limit."""
        self.values += values
        self.characters += characters
        if self.values > EXPANDED_VALUES_MAX:
            excess = f"{EXPANDED_VALUES_MAX:,} values"
        elif self.characters > EXPANDED_TEXT_MAX:
            excess = f"{EXPANDED_TEXT_MAX >> 20} MiB of text"
        else:
            return
        raise InvalidManifest(
            f"{where}: the manifest expands to more than {excess}",
            remedy="repeat less through aliases, variables and extends, or split the manifest",
        )
