"""Parses the Docker Engine's container inspections, and reads resource usage from its stats."""

import asyncio
import json
from datetime import datetime
from pathlib import Path
from typing import Any

from swarmpy.core.container.probe import HEALTH_RETRIES
from swarmpy.core.container.state import Container, Exit
from swarmpy.core.health.check import INTERVAL_S, Schedule, schedule_of
from swarmpy.core.model.protocol import PROTOCOLS
from swarmpy.errors import EngineUnavailable
from swarmpy.interfaces import Usage
from swarmpy.pb import health_pb2
from swarmpy.pb.types_pb2 import HealthCheck, PortBinding, Probe
from swarmpy.runtime.docker.anonymous_volumes.records import anonymous_mounts
from swarmpy.runtime.docker.client import open_stream
from swarmpy.runtime.docker.config import (
    DIGEST_LABEL,
    FALLBACK_PORT_LABEL,
    IMAGE_LABEL,
    PORTS_LABEL,
    TASK_LABEL,
)
from swarmpy.runtime.docker.pod.pods import CONTAINER_LABEL
from swarmpy.runtime.docker.takeovers import NEVER

SAMPLE_TIMEOUT_S = 10.0
"""An engine samples once a second."""
NANOSECONDS = 1_000_000_000


async def read_usage(url: str, container_id: str) -> Usage:
    """Return one usage sample, which takes up to a second.

    Raises:
        EngineUnavailable: the engine sent no sample.
    """
    async with open_stream(
        url, f"/containers/{container_id}/stats?stream=1", _stats_error
    ) as stream:
        try:
            async with asyncio.timeout(SAMPLE_TIMEOUT_S):
                line = await stream[0].readline()
        except (OSError, ValueError, TimeoutError) as error:
            raise EngineUnavailable(f"could not read statistics: {error}") from error
    return usage_of(json.loads(line)) if line else Usage(0.0, 0, 0)


def usage_of(sample: dict[str, Any]) -> Usage:
    """Return the usage of one sample. Page cache that the kernel can drop is not counted."""
    memory = sample.get("memory_stats") or {}
    details = memory.get("stats") or {}
    cache_bytes = details.get("total_inactive_file", details.get("inactive_file", 0))
    cpu = (sample.get("cpu_stats") or {}).get("cpu_usage") or {}
    networks = (sample.get("networks") or {}).values()
    return Usage(
        cpu_seconds=cpu.get("total_usage", 0) / NANOSECONDS,
        memory_bytes=max(0, memory.get("usage", 0) - cache_bytes),
        pids=(sample.get("pids_stats") or {}).get("current", 0),
        received_bytes=sum(network["rx_bytes"] for network in networks),
        sent_bytes=sum(network["tx_bytes"] for network in networks),
    )


def _stats_error(_: int, message: str) -> EngineUnavailable:
    return EngineUnavailable(f"could not read statistics: {message}")


"""The date of Go's zero time."""
HOST_KERNEL_RUNTIMES = ("runc", "crun", "nvidia", "youki")
HEALTH_OUTPUT_MAX_CHARS = 200
"""The maximum number of characters of health check output in a status message."""
EXEC_FAILED = "OCI runtime exec failed"
CHECK_TIMED_OUT = "Health check exceeded timeout"
NOT_STARTED_CODES = (-1, 126, 127)
"""The exit codes for a command that the engine or a shell could not start."""
"""The engine appends what the check had printed until then."""
DISK_FAULTS = (
    "no space left on device",
    "disk quota exceeded",
    "read-only file system",
    "input/output error",
)
ENGINE_FAULTS = (
    "timed out starting health check",
    "context deadline exceeded",
    "connection error",
    "rpc error",
    "ttrpc",
)
"""What the engine says if containerd or the container's shim does not respond."""


def container_of(inspected: dict[str, Any]) -> Container:
    """Parse the response of GET /containers/ID/json."""
    state, config = inspected["State"], inspected["Config"]
    running = bool(state["Running"])
    healthy, unhealthy = _health(state, config)
    has_check_error = unhealthy and _has_check_error(state, config)
    oci_runtime = (inspected.get("HostConfig") or {}).get("Runtime") or "runc"
    ports = _ports(inspected) if running else ()
    fallback = config["Labels"].get(FALLBACK_PORT_LABEL)
    return Container(
        task_id=config["Labels"][TASK_LABEL],
        container_id=inspected["Id"],
        running=running,
        exit=None if running else _exit(state),
        healthy=healthy,
        unhealthy=unhealthy and not has_check_error,
        has_check_error=has_check_error,
        check_obstacle=_check_obstacle(state),
        health_schedule=_schedule(config),
        health_probe=health_probe(config) if healthy is False else None,
        health_output=_health_output(state, config) if unhealthy else "",
        ports=ports,
        fallback_port=next((one.target for one in ports if str(one.target) == fallback), 0),
        name=config["Labels"].get(CONTAINER_LABEL, ""),
        run_id=str(state["StartedAt"]) if was_started(inspected) else "",
        address=_address(inspected) if running else "",
        pid=state["Pid"],
        image_id=inspected.get("Image", ""),
        image_digests=_image_digests(config["Labels"]),
        stop_grace_s=float(config.get("StopTimeout") or 0),
        has_anonymous_volumes=bool(anonymous_mounts(inspected)),
        has_own_kernel=not any(name in oci_runtime for name in HOST_KERNEL_RUNTIMES),
    )


def _address(inspected: dict[str, Any]) -> str:
    """Return the container's IP address; "" if it has none or uses the host network."""
    networks = inspected["NetworkSettings"].get("Networks") or {}
    return next(
        (network["IPAddress"] for network in networks.values() if network.get("IPAddress")), ""
    )


def was_started(inspected: dict[str, Any]) -> bool:
    """Return whether the container is running or has run."""
    return not str(inspected["State"]["StartedAt"]).startswith(NEVER)


def is_running_well(inspected: dict[str, Any]) -> bool:
    """Return whether the engine considers a container running and, if it has a check, healthy.

    Only then does every change of its health cause an event (see `_health`).
    """
    state = inspected["State"]
    health = (state.get("Health") or {}).get("Status", "healthy")
    return bool(state["Running"]) and health == "healthy"


def has_process(container: Container) -> bool:
    """Return whether a container's first process is alive. False if this host cannot see it."""
    process = Path(f"/proc/{container.pid}")
    try:
        is_own = container.container_id in (process / "cgroup").read_text()
        return is_own and (process / "stat").read_bytes().rpartition(b")")[2].split()[0] != b"Z"
    except OSError:
        return False


def _exit(state: dict[str, Any]) -> Exit | None:
    if str(state["StartedAt"]).startswith(NEVER):
        return None
    return Exit(
        code=state["ExitCode"],
        oom_killed=state["OOMKilled"],
        error=state["Error"],
    )


def _image_digests(labels: dict[str, str]) -> tuple[tuple[str, str], ...]:
    return ((labels[IMAGE_LABEL], labels[DIGEST_LABEL]),) if DIGEST_LABEL in labels else ()


def _health(state: dict[str, Any], config: dict[str, Any]) -> tuple[bool | None, bool]:
    """Return the `Container` fields (healthy, unhealthy).

    The engine reports every stopped or paused container as unhealthy, and a resumed one until its
    next check. A pause also ends the start period for it. So the checks themselves are examined.
    """
    check = config.get("Healthcheck") or {}
    if (check.get("Test") or ["NONE"])[0] == "NONE":
        return None, False
    health = state.get("Health") or {}
    if health.get("Status") != "unhealthy":
        return bool(state["Running"]) and health.get("Status") == "healthy", False
    retries, results = check.get("Retries") or HEALTH_RETRIES, _check_results(state)
    has_passed = any(passed for _, passed in results)
    if health.get("FailingStreak", 0) < retries:
        return bool(state["Running"]) and has_passed, False
    start_period_s = (check.get("StartPeriod") or 0) / NANOSECONDS
    is_starting = any(uptime_s < start_period_s for uptime_s, _ in results[-retries:])
    return False, has_passed or not is_starting


def _has_check_error(state: dict[str, Any], config: dict[str, Any]) -> bool:
    """Return whether errors of the engine are among the failures that used up the retries."""
    retries = config["Healthcheck"].get("Retries") or HEALTH_RETRIES
    return any(map(_is_engine_error, (state["Health"].get("Log") or [])[-retries:]))


def _is_engine_error(result: dict[str, Any]) -> bool:
    """Return whether a fault of the node's disk or engine kept a check from starting.

    The engine has one exit code for these faults, a timeout and a container in which nothing can
    start, so only its message tells them apart.
    """
    output = str(result.get("Output", ""))
    has_exited = result.get("ExitCode") != -1 and not output.startswith(EXEC_FAILED)
    if has_exited or _has_timed_out(result):
        return False
    return any(text in output.lower() for text in (*DISK_FAULTS, *ENGINE_FAULTS))


def _has_timed_out(result: dict[str, Any]) -> bool:
    output = str(result.get("Output", ""))
    return result.get("ExitCode") == -1 and output.startswith(CHECK_TIMED_OUT)


def _check_obstacle(state: dict[str, Any]) -> health_pb2.CheckObstacle.ValueType:
    latest = ((state.get("Health") or {}).get("Log") or [{}])[-1]
    if _has_timed_out(latest):
        return health_pb2.CHECK_OBSTACLE_TIMED_OUT
    is_exec_failure = str(latest.get("Output", "")).startswith(EXEC_FAILED)
    is_unstarted = is_exec_failure or latest.get("ExitCode") in NOT_STARTED_CODES
    if is_unstarted and not _is_engine_error(latest):
        return health_pb2.CHECK_OBSTACLE_CANNOT_START
    return health_pb2.CHECK_OBSTACLE_UNSPECIFIED


def _check_results(state: dict[str, Any]) -> list[tuple[float, bool]]:
    """Return the last checks of this run: the uptime at their start, and whether they passed."""
    results = [
        ((_time_ms(one["Start"]) - _time_ms(state["StartedAt"])) / 1000, one.get("ExitCode") == 0)
        for one in (state.get("Health") or {}).get("Log") or ()
        if "Start" in one
    ]
    return [result for result in results if result[0] >= 0]


def _time_ms(text: str) -> int:
    return int(datetime.fromisoformat(text).timestamp() * 1000)


def is_check_overdue(inspected: dict[str, Any], now_s: float) -> bool:
    """Return whether a container that is not paused has had no health check for an interval."""
    state, check = inspected["State"], inspected["Config"].get("Healthcheck") or {}
    if state["Paused"] or (check.get("Test") or ["NONE"])[0] == "NONE":
        return False
    ends = [one["End"] for one in (state.get("Health") or {}).get("Log") or ()]
    last_s = max(map(_time_ms, (state["StartedAt"], *ends))) / 1000
    return now_s - last_s > ((check.get("Interval") or 0) / NANOSECONDS or INTERVAL_S)


def health_probe(config: dict[str, Any]) -> Probe | None:
    """Return one run of the container's health check."""
    schedule = _schedule(config)
    return None if schedule is None else schedule.probe()


def _schedule(config: dict[str, Any]) -> Schedule | None:
    """Return the container's health check, which may come from its image."""
    check = config.get("Healthcheck") or {}
    test = check.get("Test") or ["NONE"]
    if test[0] == "CMD-SHELL" and config.get("Shell"):
        test = ["CMD", *config["Shell"], *test[1:]]
    return schedule_of(
        HealthCheck(
            test=test,
            interval_s=(check.get("Interval") or 0) / NANOSECONDS,
            timeout_s=(check.get("Timeout") or 0) / NANOSECONDS,
            retries=max(check.get("Retries") or 0, 0),
            start_period_s=(check.get("StartPeriod") or 0) / NANOSECONDS,
        )
    )


def _health_output(state: dict[str, Any], config: dict[str, Any]) -> str:
    """Return the last line of the latest health check's output, or that it timed out."""
    checks = (state.get("Health") or {}).get("Log") or [{}]
    if _has_timed_out(checks[-1]) and (schedule := _schedule(config)):
        return f"timed out after {schedule.timeout_s:g} s"
    lines = str(checks[-1].get("Output", "")).split("\n")
    return next((line.strip() for line in reversed(lines) if line.strip()), "")[
        :HEALTH_OUTPUT_MAX_CHARS
    ]


def _ports(inspected: dict[str, Any]) -> tuple[PortBinding, ...]:
    """Return the bindings of the task's ports, ignoring other ports that the image exposes."""
    wanted = [key for key in inspected["Config"]["Labels"].get(PORTS_LABEL, "").split(",") if key]
    on_host = inspected["HostConfig"]["NetworkMode"] == "host"
    bound = inspected["NetworkSettings"].get("Ports") or {}
    bindings = []
    for key in wanted:
        target, _, protocol = key.partition("/")
        host_port = target if on_host else _host_port(bound.get(key))
        if host_port:
            bindings.append(
                PortBinding(
                    protocol=PROTOCOLS[protocol],
                    target=int(target),
                    host_port=int(host_port),
                    address="" if on_host else _address(inspected),
                )
            )
    return tuple(bindings)


def unbound_ipv6_ports(inspected: dict[str, Any]) -> list[str]:
    """Return the ports of a running container that the engine did not bind to an IPv6 address.

    Without its userland proxy, the engine skips them silently for a container that has only IPv4.
    """
    if not inspected["State"]["Running"] or inspected["HostConfig"]["NetworkMode"] == "host":
        return []
    bound = inspected["NetworkSettings"].get("Ports") or {}
    return [
        key
        for key, bindings in (inspected["HostConfig"].get("PortBindings") or {}).items()
        if not bound.get(key) and any(":" in one.get("HostIp", "") for one in bindings or ())
    ]


def _host_port(bindings: list[dict[str, str]] | None) -> str:
    return bindings[0]["HostPort"] if bindings else ""
