"""Limits a container's logs and raises its limit of open files, unless the service or the engine
sets them.

Only the `json-file` driver grows without limit. Since containerd 2, a container inherits a soft
limit of 1,024 open files, which is far less than the requests that a route may send to it.
The limits are added when a container is created and are not part of a task's spec, so changing
them restarts nothing.
"""

import asyncio
import contextlib
import platform
import re
import threading
from dataclasses import dataclass
from pathlib import Path

import structlog
from docker import APIClient
from docker.errors import APIError, NotFound

from swarmpy.interfaces import Clock
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import Json
from swarmpy.runtime.docker.pod.pause_image import program_tar

log = structlog.get_logger()

JSON_FILE = "json-file"
DEFAULT_LIMITS = {"max-size": "10m", "max-file": "5"}
OPEN_FILES = 65_536
DEFAULTS_TTL_S = 600.0
"""How long the engine's defaults are cached, in case it restarts unnoticed."""
PROBE_PROGRAM = "swarmpy-probe"
EXEC_POLLS = 200
EXEC_POLL_S = 0.01


@dataclass(frozen=True, slots=True)
class EngineDefaults:
    """What the engine gives a container that asks for nothing."""

    log_config: Json
    open_files: tuple[int, int] | None
    """The soft and hard limit that it inherits; None if the engine sets them, or if unknown."""


def needs_engine_defaults(requested: Json) -> bool:
    """Return whether the engine's defaults decide if the logs of a LogConfig are limited."""
    has_limit = "max-size" in requested.get("Config", {})
    return requested.get("Type", "") in {"", JSON_FILE} and not has_limit


def limited(requested: Json, defaults: Json) -> Json:
    """Return the LogConfig to create a container with. `defaults` is the engine's LogConfig."""
    driver = requested.get("Type") or defaults["Type"]
    inherited = (defaults.get("Config") or {}) if driver == defaults["Type"] else {}
    options = {**inherited, **requested.get("Config", {})}
    if driver != JSON_FILE or "max-size" in options:
        return requested
    missing = {key: value for key, value in DEFAULT_LIMITS.items() if key not in options}
    return {"Type": JSON_FILE, "Config": {**missing, **requested.get("Config", {})}}


def raised_open_files(soft: int, hard: int) -> Json | None:
    """Return the ulimit for a container that would inherit these, or None if it gains nothing."""
    wanted = min(OPEN_FILES, hard)
    return {"Name": "nofile", "Soft": wanted, "Hard": hard} if soft < wanted else None


def _sets_open_files(host_config: Json) -> bool:
    return any(one["Name"] == "nofile" for one in host_config.get("Ulimits") or ())


class DefaultLimits:
    """Learns the engine's defaults from a container, because no call of its API shows them."""

    def __init__(self, engine: Engine, node_id: str, clock: Clock) -> None:
        self._engine = engine
        self._probe_name = f"swarmpy-defaults-{node_id}"
        self._clock = clock
        self._lock = asyncio.Lock()
        self._defaults: EngineDefaults | None = None
        self._expires_s = 0.0

    def forget_configuration(self) -> None:
        """Look up the engine's defaults again, as it may have restarted with other ones."""
        self._defaults = None

    async def apply(self, body: Json) -> None:
        """Add the limits to a container create request, whose image must be present."""
        host = body["HostConfig"]
        logging = host.get("LogConfig", {})
        if _sets_open_files(host) and not needs_engine_defaults(logging):
            return
        if (defaults := await self._engine_defaults(body["Image"])) is None:
            return
        if config := limited(logging, defaults.log_config):
            host["LogConfig"] = config
        if defaults.open_files is None or _sets_open_files(host):
            return
        if ulimit := raised_open_files(*defaults.open_files):
            host["Ulimits"] = [*host.get("Ulimits", ()), ulimit]

    async def _engine_defaults(self, image: str) -> EngineDefaults | None:
        async with self._lock:
            if self._defaults is None or self._clock.monotonic() >= self._expires_s:
                self._defaults = await self._engine.change(
                    "look up its defaults", lambda client: self._probe(client, image)
                )
                self._expires_s = self._clock.monotonic() + DEFAULTS_TTL_S
            return self._defaults

    def _probe(self, client: APIClient, image: str) -> EngineDefaults | None:
        """Return None if the engine refuses to create a container. No code of the image runs."""
        body = {
            "Image": image,
            "Entrypoint": [f"/{PROBE_PROGRAM}"],
            "User": "0:0",
            "WorkingDir": "/",
            "Healthcheck": {"Test": ["NONE"]},
            "HostConfig": {"NetworkMode": "none", "Init": False, "CapDrop": ["ALL"]},
        }
        try:
            self._remove_probe(client)  # left over by a crash
            client.create_container_from_config(body, self._probe_name)  # type: ignore[no-untyped-call]
            try:
                host = client.inspect_container(self._probe_name)["HostConfig"]
                is_inherited = self._engine.is_local and not _sets_open_files(host)
                open_files = self._inherited_open_files(client) if is_inherited else None
                return EngineDefaults(dict(host["LogConfig"]), open_files)
            finally:
                self._remove_probe(client)
        except APIError as error:
            log.warning("engine_defaults_unknown", error=str(error.explanation or error))
            return None

    def _inherited_open_files(self, client: APIClient) -> tuple[int, int] | None:
        """Run a program that only sleeps in the probe, and read its limits."""
        if (archive := program_tar(platform.machine(), PROBE_PROGRAM)) is None:
            return None
        try:
            client.put_archive(self._probe_name, "/", archive)
            client.start(self._probe_name)
            pid = client.inspect_container(self._probe_name)["State"]["Pid"]
            return _open_files_of(pid, self._engine.closed)
        except OSError as error:  # includes the engine's errors
            log.warning("open_file_limit_unknown", error=str(error))
            return None

    def _remove_probe(self, client: APIClient) -> None:
        with contextlib.suppress(NotFound):
            client.remove_container(self._probe_name, v=True, force=True)


def _open_files_of(pid: int, closed: threading.Event) -> tuple[int, int]:
    """Return the soft and hard limit of the probe's process. Raises OSError."""
    process = Path("/proc", str(pid))
    for _ in range(EXEC_POLLS):
        # Until the program runs, this is the OCI runtime, which has raised its own limit.
        is_probe = (process / "comm").read_text().strip() == PROBE_PROGRAM
        limits = (process / "limits").read_text()
        if is_probe and (found := re.search(r"Max open files +(\d+) +(\d+)", limits)):
            return int(found[1]), int(found[2])
        closed.wait(EXEC_POLL_S)
    raise OSError("the container's process is not visible to the daemon")
