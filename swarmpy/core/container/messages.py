"""Formats one-line status messages for container exits and start failures.

Engines wrap the errors of their low-level runtimes in several layers; known errors are reduced to
their cause.

Sources: moby daemon/errors.go (translateContainerdStartErr); opencontainers/runc libcontainer;
POSIX.1, 2.8.2 Exit Status for Commands; signal(7).
"""

import re
from typing import Final

from swarmpy.core.container.state import Exit
from swarmpy.core.findings.causes import coded
from swarmpy.pb.causes_pb2 import CAUSE_EXIT_CODE, CAUSE_INTERRUPTED, CAUSE_OUT_OF_MEMORY

SIGNALED: Final = coded(
    CAUSE_INTERRUPTED, "stopped from outside the swarm, by an engine shutdown or `docker stop`"
)
RESTARTED: Final = coded(CAUSE_INTERRUPTED, "stopped when the Docker Engine or the host restarted")
SHUT_DOWN: Final = coded(CAUSE_INTERRUPTED, "stopped from outside the swarm, as in a host shutdown")
OUT_OF_MEMORY: Final = coded(CAUSE_OUT_OF_MEMORY, "killed for exceeding its memory limit")

_SIGNALED: Final = 128
_STANDARD_SIGNALS: Final = (
    "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP "
    "TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS"
)
_SIGNAL_NUMBERS: Final = {
    f"SIG{name}": number for number, name in enumerate(_STANDARD_SIGNALS.split(), start=1)
} | {"SIGRTMIN": 34, "SIGRTMAX": 64}
"""Linux's numbers. The client's signal module has others on macOS, and no SIGKILL on Windows."""
_EXIT_CODE_CAUSES: Final = {
    126: "command is not executable",
    127: "command not found in the image",
    _SIGNALED + _SIGNAL_NUMBERS["SIGABRT"]: "aborted",
    _SIGNALED + _SIGNAL_NUMBERS["SIGKILL"]: "killed by another process or by the OOM killer",
    _SIGNALED + _SIGNAL_NUMBERS["SIGSEGV"]: "segmentation fault",
    _SIGNALED + _SIGNAL_NUMBERS["SIGTERM"]: "stopped on request",
}


def describe_exit(result: Exit) -> str:
    """Describe how a container exited."""
    if result.oom_killed:
        return OUT_OF_MEMORY
    return result.error or result.interrupted or describe_exit_code(result.code)


def describe_stop(result: Exit) -> str:
    """Describe how a container exited after it was sent its stop signal."""
    match result:
        case Exit(code=137, oom_killed=False):
            return "killed after its stop grace period expired"
        case Exit(code=0 | 143):
            return "stopped gracefully"
        case _:
            return describe_exit(result)


def describe_exit_code(code: int) -> str:
    """Describe an exit code, with its signal and usual meaning."""
    name = _signal_name(code - _SIGNALED)
    signal_suffix = f" ({name})" if name else ""
    cause = f": {_EXIT_CODE_CAUSES[code]}" if code in _EXIT_CODE_CAUSES else ""
    return coded(CAUSE_EXIT_CODE, f"terminated with exit code {code}{signal_suffix}{cause}")


def _signal_name(number: int) -> str:
    return next((name for name, value in _SIGNAL_NUMBERS.items() if value == number), "")


_START_ERRORS: Final = tuple(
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


def describe_start_error(message: str) -> str:
    """Return the cause of an engine error, or the error unchanged if it is not recognized."""
    for pattern, template in _START_ERRORS:
        found = pattern.search(message)
        if found is not None:
            return template.format(next((group for group in found.groups() if group), '""'))
    return message
