"""Says why a container could not be made or started, as people would ask for it.

Engines pass on what their runtimes say, layer upon layer; what is known of it is said in one line.
Source: moby daemon/errors.go (translateContainerdStartErr), opencontainers/runc libcontainer.

Says what an exit code means, as people would look it up.

Source: POSIX.1, 2.8.2 Exit Status for Commands; signal(7).
"""

from __future__ import annotations

import re
import signal
from typing import Final

from swarmpy.core.container.state import Exit

_SIGNALED: Final = 128
_MEANINGS: Final = {
    126: "its command is there, and cannot be executed",
    127: "its image has no such command",
    128 + signal.SIGABRT: "it gave itself up",
    128 + signal.SIGKILL: "somebody killed it, or the kernel did for want of memory",
    128 + signal.SIGSEGV: "it used memory that is not its own",
    128 + signal.SIGTERM: "somebody asked it to end",
}


def how_it_ended(ended: Exit) -> str:
    """Return in one line how a container ended."""
    if ended.oom_killed:
        return "it used more memory than its limit and was killed"
    return ended.error or ended.interrupted or of_code(ended.code)


def how_it_stopped(ended: Exit) -> str:
    """Return in one line how a container ended that had been asked to."""
    match ended:
        case Exit(code=137, oom_killed=False):
            return "it did not end in its grace period and was killed"
        case Exit(code=0 | 143):
            return "it ended when asked to"
        case _:
            return how_it_ended(ended)


def of_code(code: int) -> str:
    """Return in one line what an exit code says."""
    name = _signal_name(code - _SIGNALED)
    by = f", by {name}" if name else ""
    meaning = f": {_MEANINGS[code]}" if code in _MEANINGS else ""
    return f"it ended with exit code {code}{by}{meaning}"


def _signal_name(number: int) -> str:
    try:
        return signal.Signals(number).name
    except ValueError:
        return ""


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
