"""Limits the size of container logs, unless the service or the engine does.

Only the `json-file` driver grows without limit. The limits are added when a container is created
and are not part of a task's spec, so changing them restarts nothing.
"""

import asyncio
import contextlib

import structlog
from docker import APIClient
from docker.errors import APIError, NotFound

from swarmpy.interfaces import Clock
from swarmpy.runtime.docker.client import Engine
from swarmpy.runtime.docker.config import Json

log = structlog.get_logger()

JSON_FILE = "json-file"
DEFAULT_LIMITS = {"max-size": "10m", "max-file": "5"}
DEFAULTS_TTL_S = 600.0
"""How long the engine's defaults are cached, in case it restarts unnoticed."""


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


class LogLimits:
    def __init__(self, engine: Engine, node_id: str, clock: Clock) -> None:
        self._engine = engine
        self._probe_name = f"swarmpy-log-defaults-{node_id}"
        self._clock = clock
        self._lock = asyncio.Lock()
        self._defaults: Json = {}
        self._expires_s: float | None = None

    def forget_configuration(self) -> None:
        """Look up the engine's defaults again, as it may have restarted with other ones."""
        self._expires_s = None

    async def apply(self, body: Json) -> None:
        """Add log limits to a container create request, whose image must be present."""
        requested = body["HostConfig"].get("LogConfig", {})
        if not needs_engine_defaults(requested):
            return
        async with self._lock:
            if self._expires_s is None or self._clock.monotonic() >= self._expires_s:
                self._defaults = await self._engine.change(
                    "look up the default log options", lambda c: self._probe(c, body["Image"])
                )
                if self._defaults:
                    self._expires_s = self._clock.monotonic() + DEFAULTS_TTL_S
            if self._defaults and (config := limited(requested, self._defaults)):
                body["HostConfig"]["LogConfig"] = config

    def _probe(self, client: APIClient, image: str) -> Json:
        """Return the engine's default LogConfig, or {} if it refuses to create a container.

        The engine shows its `log-opts` only in a container, so one is created and never started.
        """
        body = {"Image": image, "Entrypoint": ["true"], "HostConfig": {"NetworkMode": "none"}}
        try:
            self._remove_probe(client)  # left over by a crash
            client.create_container_from_config(body, self._probe_name)  # type: ignore[no-untyped-call]
            try:
                return dict(client.inspect_container(self._probe_name)["HostConfig"]["LogConfig"])
            finally:
                self._remove_probe(client)
        except APIError as error:
            log.warning("log_defaults_unknown", error=str(error.explanation or error))
            return {}

    def _remove_probe(self, client: APIClient) -> None:
        with contextlib.suppress(NotFound):
            client.remove_container(self._probe_name, v=True)
