"""Formats one-line status messages for container exits and start failures.

Engines wrap the errors of their low-level runtimes in several layers; known errors are reduced to
their cause.

Sources: moby daemon/errors.go (translateContainerdStartErr); opencontainers/runc libcontainer;
POSIX.1, 2.8.2 Exit Status for Commands; signal(7).
"""

from __future__ import annotations

import re
import signal
from typing import Final

from swarmpy.core.container.state import Exit

_SIGNALED: Final = 128
_MEANINGS: Final = {
    126: "command is not executable",
    127: "command not found in the image",
    128 + signal.SIGABRT: "aborted",
    128 + signal.SIGKILL: "killed by another process or by the OOM killer",
    128 + signal.SIGSEGV: "segmentation fault",
    128 + signal.SIGTERM: "stopped on request",
}


def how_it_ended(ended: Exit) -> str:
    """Describe how a container exited."""
    if ended.oom_killed:
        return "killed for exceeding its memory limit"
    return ended.error or ended.interrupted or of_code(ended.code)


def how_it_stopped(ended: Exit) -> str:
    """Describe how a container exited after it was sent its stop signal."""
    match ended:
        case Exit(code=137, oom_killed=False):
            return "killed after its stop grace period expired"
        case Exit(code=0 | 143):
            return "stopped gracefully"
        case _:
            return how_it_ended(ended)


def of_code(code: int) -> str:
    """Describe an exit code, with its signal and usual meaning."""
    name = _signal_name(code - _SIGNALED)
    by = f" ({name})" if name else ""
    meaning = f": {_MEANINGS[code]}" if code in _MEANINGS else ""
    return f"terminated with exit code {code}{by}{meaning}"


def _signal_name(number: int) -> str:
    try:
        return signal.Signals(number).name
    except ValueError:
        return ""


_KNOWN: Final = tuple(
    (re.compile(pattern), template)
    for pattern, template in (
        (r'exec: "(.*?)": executable file not found', "command not found in the image: {}"),
        (r'exec: "(.*?)": (?:stat .*: )?no such file', "command not found in the image: {}"),
        (
            r'exec: "(.*?)": (?:stat .*: )?(?:permission denied|is a directory)',
            "command is not executable: {}",
        ),
        (
            r'exec: "(.*?)": .*exec format error|exec (\S+): exec format error',
            "command was built for a different platform: {}",
        ),
        (r"unable to find user ([^\s:]+)", "user {} not found in the image"),
        (r"unable to find group ([^\s:]+)", "group {} not found in the image"),
        (r"Cannot mkdir: (\S+) is not a directory", "invalid working directory: {}"),
        (r'chdir to cwd \("(.*?)"\)', "invalid working directory: {}"),
        (
            r"bind source path does not exist: (\S+)",
            "bind mount source {} does not exist on the node",
        ),
        (r"error gathering device information.*?\"(.*?)\"", "device {} does not exist on the node"),
        (
            r'could not select device driver "(.*?)"',
            "the node's engine has no driver {} for the requested devices",
        ),
    )
)


def why_refused(words: str) -> str:
    """Return the cause of an engine error, or the error unchanged if it is not recognized."""
    for pattern, meaning in _KNOWN:
        found = pattern.search(words)
        if found is not None:
            return meaning.format(next((one for one in found.groups() if one), '""'))
    return words
