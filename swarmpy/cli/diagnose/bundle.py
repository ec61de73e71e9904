"""Collects the JSON document of `swarmpy doctor --bundle`.

Any message can quote a command, a variable or a container's output. Text is therefore copied only
from the fields that are listed here, which hold names, codes and addresses.
"""

import json
import os
import platform
import re
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Any, Final

from swarmpy import __version__
from swarmpy.daemon.lifecycle import processes
from swarmpy.daemon.settings import Settings, load
from swarmpy.errors import InvalidInput, SwarmPyError
from swarmpy.raft.storage.disk import LocalDisk
from swarmpy.runtime.docker.client import engine_version
from swarmpy.system.watchdog import STACKS_SIGNAL

STEP_TIMEOUT_S: Final = 20.0
LOG_LINES: Final = 5000
NAMES: Final = (
    r"id|\w+_id|(object_|service_|host)?name|namespace|kind|state|role|level|severity|availability"
    r"|(\w+_)?(address|version)|\w+_ms|runtime|data_plane|ipvs_scheduler|cluster_domain"
    r"|min_free_disk|state_dir|local_addresses|proxy_protocol_from"
)
API_FIELDS: Final = re.compile(f"{NAMES}|reason")
LOG_FIELDS: Final = re.compile(
    f"{NAMES}|event|timestamp|exc_type|filename|verb|method|phase|leader|peer"
    "|(node|task|service|stack|volume|network|manager)s?"
)
STACK_LINE: Final = re.compile(
    r'(Current t|T)hread 0x\w+|[ |]+File "[^"]+", line \d+,? in [\w<>]+|[ |]*[\w.]+Error(?=: )'
)
NETWORK_COMMANDS: Final = (
    "nft list ruleset", "iptables-save", "cat /proc/net/ip_vs",
    "ip address", "ip rule", "ip route show table all",
)  # fmt: skip


def write_bundle(settings: Settings, path: Path) -> list[str]:
    """Create the file, and return the parts that are missing from it. Raises InvalidInput."""
    try:
        with open(path, "x", opener=partial(os.open, mode=0o600)) as file:
            parts = _collect(settings)
            json.dump(parts, file, indent=1, default=str)
    except OSError as error:
        raise InvalidInput(
            f"cannot write {path}: {error.strerror}", remedy="give --bundle the path of a new file"
        ) from error
    return [name for name, part in parts.items() if "unavailable" in part]


def _collect(settings: Settings) -> dict[str, Any]:
    with suppress(SwarmPyError, OSError):
        settings = load(settings.state_dir, LocalDisk())
    local = f"--state-dir={settings.state_dir}"
    cli = (sys.executable, "-Pc", "from swarmpy.cli.main import main; main()")
    run = partial(_output, SWARMPY_HOST=f"unix://{settings.socket_path}", SWARMPY_CONTEXT="")

    def query(*argv: str) -> Any:
        return allowed(json.loads("\n".join(run(*cli, *argv, "--format=json"))), API_FIELDS)

    def request_stacks() -> dict[str, int]:
        pid = processes.listening_pid(settings.socket_path)
        if pid is None or not processes.handles(pid, STACKS_SIGNAL):
            raise ProcessLookupError
        processes.send_signal(pid, STACKS_SIGNAL)
        return {"written_to_the_log_by": pid}

    parts = run_steps({
        "versions": lambda: {
            "swarmpy": __version__, "python": sys.version, "system": platform.platform(),
        },
        "engine": lambda: [engine_version(settings.engine_host)],
        "settings": lambda: allowed(asdict(load(settings.state_dir, LocalDisk())), API_FIELDS),
        "stacks": request_stacks,
        "checks": partial(query, "doctor", local),
        "status": partial(query, "status", local),
        "nodes": partial(query, "node", "ls"),
        "events": partial(query, "events"),
        **{command: partial(run, *command.split()) for command in NETWORK_COMMANDS},
    })  # fmt: skip
    # Last, because the stacks of a frozen daemon appear only when its watchdog kills it.
    logs = (*cli, "daemon", "logs", local, f"--tail={LOG_LINES}")
    return parts | run_steps({"log": lambda: list(log_entries(run(*logs)))})


def run_steps(
    steps: Mapping[str, Callable[[], Any]], timeout_s: float = STEP_TIMEOUT_S + 1
) -> dict[str, Any]:
    """Run the steps concurrently. One that hangs does not keep the process from exiting."""
    results: dict[str, Any] = {name: {"unavailable": "TimeoutError"} for name in steps}

    def run(name: str) -> None:
        try:
            results[name] = steps[name]()
        except Exception as error:  # noqa: BLE001  it may be the bug that is being reported
            results[name] = {"unavailable": type(error).__name__}

    threads = [threading.Thread(target=run, args=[name], daemon=True) for name in steps]
    deadline_s = time.monotonic() + timeout_s
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(deadline_s - time.monotonic())
    return dict(results)


def _output(*argv: str, **variables: str) -> list[str]:
    env = {**os.environ, **variables, "PATH": os.environ.get("PATH", "") + ":/usr/sbin:/sbin"}
    result = subprocess.run(argv, env=env, capture_output=True, timeout=STEP_TIMEOUT_S, check=False)
    if not result.stdout:  # status and doctor also fail when they find a problem
        result.check_returncode()
    return result.stdout.decode(errors="replace").splitlines()


def allowed(value: Any, fields: re.Pattern[str], name: str = "") -> Any:
    """Return a JSON value with its numbers and booleans, and the text of only these fields."""
    if isinstance(value, dict) and not name.endswith(("labels", "annotations")):
        return {key: allowed(item, fields, key) for key, item in value.items()}
    if isinstance(value, list):
        return [allowed(item, fields, name) for item in value]
    is_safe = not value or isinstance(value, int | float) or fields.fullmatch(name)
    return value if is_safe else "(omitted)"


def log_entries(lines: list[str]) -> Iterator[Any]:
    """Yield the structured events and the frames of stack traces."""
    for line in lines:
        if found := STACK_LINE.match(line):
            yield found[0]
        elif line.startswith("{"):
            with suppress(ValueError):
                yield allowed(json.loads(line), LOG_FIELDS)
