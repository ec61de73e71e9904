"""Says why a container could not be made or started, as people would ask for it.

Engines pass on what their runtimes say, layer upon layer; what is known of it is said in one line.
Source: moby daemon/errors.go (translateContainerdStartErr), opencontainers/runc libcontainer.
"""

from __future__ import annotations

import re
from typing import Final

_KNOWN: Final = tuple(
    (re.compile(pattern), words)
    for pattern, words in (
        (r'exec: "(.*?)": executable file not found', "its image has no such command: {}"),
        (r'exec: "(.*?)": (?:stat .*: )?no such file', "its image has no such command: {}"),
        (
            r'exec: "(.*?)": (?:stat .*: )?(?:permission denied|is a directory)',
            "its command is there, and cannot be executed: {}",
        ),
        (
            r'exec: "(.*?)": .*exec format error|exec (\S+): exec format error',
            "its command is for another kind of machine: {}",
        ),
        (r"unable to find user ([^\s:]+)", "its image has no user {}"),
        (r"unable to find group ([^\s:]+)", "its image has no group {}"),
        (r"Cannot mkdir: (\S+) is not a directory", "its working directory cannot be used: {}"),
        (r'chdir to cwd \("(.*?)"\)', "its working directory cannot be used: {}"),
        (r"bind source path does not exist: (\S+)", "its node has no {} to mount"),
        (r"error gathering device information.*?\"(.*?)\"", "its node has no device {}"),
        (
            r'could not select device driver "(.*?)"',
            "its node's engine has no driver {} for the devices it asks for",
        ),
    )
)


def why_refused(words: str) -> str:
    """Return what an engine's words mean; the words themselves where that is not known."""
    for pattern, meaning in _KNOWN:
        found = pattern.search(words)
        if found is not None:
            return meaning.format(next((one for one in found.groups() if one), '""'))
    return words
