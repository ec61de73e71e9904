"""Finds the cause of a container's exit where inspecting the container does not show it.

Exit code 0 can be a program's response to a stop signal from `docker stop` or from an engine that
shuts down. The engine's event history shows the signal, but is lost when the engine restarts. An
exit that is first seen after a restart therefore counts as interrupted, whatever its code: at
worst, a task that ended just before the restart runs again.

An engine that starts gives exit code 255 to the containers that it lost, as in a power failure.
That also happens with live restore and without a reboot, if they were killed with the engine.

Exit code 137 can be an OOM kill although `OOMKilled` is false. containerd reports the kill and the
exit independently, and the engine sets the flag only if the kill arrives first. A late report
still appears as an `oom` event; a lost one (containerd issue 8893) only in the kernel log.
"""

import asyncio
import contextlib
import json
import re
import signal
import time
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path

from docker import APIClient
from docker.errors import NotFound

from swarmpy.core.container.messages import RESTARTED, SIGNALED
from swarmpy.core.container.state import Exit
from swarmpy.interfaces import Clock
from swarmpy.runtime.docker.client import CALL_TIMEOUT_S, Engine
from swarmpy.runtime.docker.config import TASK_LABEL, Json
from swarmpy.runtime.kernel_log import logged_oom_kill
from swarmpy.runtime.process.state import SIGKILL_CODE, signal_of

OOM_WAIT_S = 3.0
"""How long after the exit of a container with a memory limit an `oom` event is still expected."""
OOM_POLL_S = 0.1
START_SLACK_S = 2.0
"""A container's process runs, and can be killed, shortly before the engine's `StartedAt`."""
EVENT_DELAY_S = 5.0
"""How long after `FinishedAt` the engine may record an event of that run."""
STOP_SIGNALS = frozenset({signal.SIGTERM, signal.SIGINT, signal.SIGQUIT})
LOST_CODE = 255


@dataclass(frozen=True, slots=True)
class _Run:
    """One finished run of a container. Times are the engine's, in seconds since the epoch."""

    container_id: str
    started_s: float
    finished_s: float


class ExitCauses:
    """Examines each exit once and remembers the result until its task is removed."""

    def __init__(self, engine: Engine, clock: Clock) -> None:
        self._engine = engine
        self._clock = clock
        self._known: dict[str, dict[tuple[str, str], Exit | None]] = {}
        """Task id -> (container id, StartedAt) -> its exit; None if this runtime stopped it."""
        self._live_restore: tuple[float, bool] | None = None
        """The engine's start time, and whether live restore was enabled then."""

    def expect_stop(self, inspected: Json) -> None:
        """Record that this runtime stops a container, so its exit needs no explanation."""
        self._of_task(inspected)[_run_key(inspected)] = None

    def forget(self, task_id: str) -> None:
        self._known.pop(task_id, None)

    async def explain(self, inspected: Json, ended: Exit) -> Exit:
        """Return `ended` with its cause filled in. Raises EngineUnavailable."""
        if ended.oom_killed or ended.error:
            return ended
        known, key = self._of_task(inspected), _run_key(inspected)
        if key not in known:
            state = inspected["State"]
            run = _Run(
                inspected["Id"], parse_time_s(state["StartedAt"]), parse_time_s(state["FinishedAt"])
            )
            known.setdefault(key, await self._with_cause(run, inspected, ended))
        return known[key] or ended

    async def _with_cause(self, run: _Run, inspected: Json, ended: Exit) -> Exit:
        has_limit = bool(inspected["HostConfig"].get("Memory"))
        if ended.code == SIGKILL_CODE and await self._was_oom(run, has_limit=has_limit):
            return replace(ended, oom_killed=True)
        return replace(ended, interrupted=await self._interruption(run, inspected, ended.code))

    def _of_task(self, inspected: Json) -> dict[tuple[str, str], Exit | None]:
        return self._known.setdefault(inspected["Config"]["Labels"][TASK_LABEL], {})

    async def _was_oom(self, run: _Run, *, has_limit: bool) -> bool:
        for _ in range(round(OOM_WAIT_S / OOM_POLL_S)):
            is_late = self._clock.now() >= run.finished_s + OOM_WAIT_S
            events = await self._events(run)
            if signal.SIGKILL in _signals_sent(events, run):
                return False
            if any(event["Action"] == "oom" for event in events):
                return True
            if is_late or not has_limit:
                break
            await self._clock.sleep(OOM_POLL_S)
        age_s = self._clock.now() - run.started_s + START_SLACK_S
        return await asyncio.to_thread(logged_oom_kill, run.container_id, age_s)

    async def _interruption(self, run: _Run, inspected: Json, code: int) -> str:
        if code == LOST_CODE and run.started_s < await self._last_restart_s(run):
            return RESTARTED
        events = await self._events(run)
        if code in {0, LOST_CODE} and _signals_sent(events, run) & _stop_signals(inspected):
            return SIGNALED
        if code == LOST_CODE or any(event["Action"] == "die" for event in events):
            return ""
        return RESTARTED if run.finished_s < await self._last_restart_s(None) else ""

    async def _events(self, run: _Run) -> list[Json]:
        # The engine keeps the request open until `until`, so it must not be in the future.
        until_s = max(run.finished_s, min(self._clock.now(), run.finished_s + EVENT_DELAY_S))
        read = partial(_past_events, run=run, until_s=until_s)
        return await self._engine.call("list a container's events", read)

    async def _last_restart_s(self, lost: _Run | None) -> float:
        """Return when the last restart that stops containers finished; 0 if that is unknown."""
        scheme, _, path = self._engine.url.partition("://")
        socket_path = Path(path) if scheme == "unix" else None
        read = partial(_engine_start_s, socket_path=socket_path)
        started_s = await self._engine.read("report its start time", None, read)
        was_found_dead = lost is not None and lost.finished_s < started_s + EVENT_DELAY_S
        if was_found_dead or not await self._has_live_restore(started_s):
            return started_s
        # With live restore, other containers survive the engine and only a reboot stops them.
        uptime_s = time.clock_gettime(time.CLOCK_BOOTTIME)
        return 0.0 if socket_path is None else self._clock.now() - uptime_s

    async def _has_live_restore(self, started_s: float) -> bool:
        if self._live_restore is None or self._live_restore[0] != started_s:
            info = await self._engine.read("describe itself", None, lambda client: client.info())
            self._live_restore = started_s, bool(info.get("LiveRestoreEnabled"))
        return self._live_restore[1]


def _engine_start_s(client: APIClient, socket_path: Path | None) -> float:
    """The API has no start time, but an engine recreates its default network when it starts."""
    try:
        return parse_time_s(client.inspect_network("bridge")["Created"])
    except NotFound:  # dockerd --bridge=none
        return 0.0 if socket_path is None else socket_path.stat().st_mtime


def _past_events(client: APIClient, run: _Run, until_s: float) -> list[Json]:
    """Query the event history. `client.events` is not used because it has no timeout."""
    filters = {"container": [run.container_id], "event": ["kill", "oom", "die"]}
    response = client.get(
        f"{client.base_url}/v{client.api_version}/events",
        params={
            "since": f"{min(run.started_s, run.finished_s) - START_SLACK_S:.6f}",
            "until": f"{until_s:.6f}",
            "filters": json.dumps(filters),
        },
        timeout=CALL_TIMEOUT_S,
    )
    response.raise_for_status()
    return [json.loads(line) for line in response.content.splitlines() if line.strip()]


def _signals_sent(events: list[Json], run: _Run) -> set[int]:
    return {
        int(event["Actor"]["Attributes"]["signal"])
        for event in events
        if event["Action"] == "kill" and event["timeNano"] / 1e9 >= run.started_s
    }


def _stop_signals(inspected: Json) -> set[int]:
    """Return the signals that ask a container to stop, unlike a SIGHUP that reloads it."""
    signals: set[int] = set(STOP_SIGNALS)
    with contextlib.suppress(KeyError, ValueError):
        signals.add(signal_of(inspected["Config"].get("StopSignal") or "SIGTERM"))
    return signals


def _run_key(inspected: Json) -> tuple[str, str]:
    return inspected["Id"], inspected["State"]["StartedAt"]


def parse_time_s(timestamp: str) -> float:
    """Parse an RFC 3339 time with any number of decimals."""
    whole = re.sub(r"\.\d+", "", timestamp).replace("Z", "+00:00")
    fraction = re.search(r"\.\d+", timestamp)
    return datetime.fromisoformat(whole).timestamp() + (float(fraction[0]) if fraction else 0.0)
