"""A command: a list of words, or a line that is split as a shell does."""

from __future__ import annotations

import shlex

from swarmpy.manifest.reader import Reader
from swarmpy.manifest.tree import Items


def read_argv(section: Reader, key: str) -> list[str]:
    """Return the words of the command under `key`."""
    if isinstance(section.value(key), Items):
        return section.texts(key)
    text = section.text(key)
    try:
        return shlex.split(text)
    except ValueError as error:
        section.fault(key, f"{str(error).lower()} in {text!r}", "words as a shell splits them")
        return []
