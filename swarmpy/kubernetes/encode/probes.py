"""Probes and hooks of a container, in Kubernetes' words."""

from __future__ import annotations

from typing import Any

from swarmpy.kubernetes.encode.fields import given, whole
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import HealthCheck, Hook, HttpAction, Probe


def probes(container: ContainerSpec) -> dict[str, Any]:
    """Return the fields of a container that say how it is asked how it is."""
    found = {
        field: probe(getattr(container, name))
        for field, name in (
            ("startupProbe", "startup_probe"),
            ("readinessProbe", "readiness_probe"),
            ("livenessProbe", "liveness_probe"),
        )
        if container.HasField(name)  # type: ignore[arg-type]  # names of fields, each of them
    }
    if container.HasField("health_check") and "livenessProbe" not in found:
        found.update(given(livenessProbe=_of_health_check(container.health_check)))
    return found


def probe(one: Probe) -> dict[str, Any]:
    return {
        **_action(one),
        **given(
            initialDelaySeconds=whole(one.initial_delay_s),
            periodSeconds=whole(one.period_s),
            timeoutSeconds=whole(one.timeout_s),
            successThreshold=one.success_threshold,
            failureThreshold=one.failure_threshold,
            terminationGracePeriodSeconds=whole(one.grace_s),
        ),
    }


def lifecycle(container: ContainerSpec) -> dict[str, Any]:
    """Return what is done after a container's start and before its end."""
    return given(
        postStart=_action(container.post_start) if container.HasField("post_start") else None,
        preStop=_action(container.pre_stop) if container.HasField("pre_stop") else None,
    )


def _action(one: Probe | Hook) -> dict[str, Any]:
    match one.WhichOneof("action"):
        case "exec":
            return {"exec": {"command": list(one.exec.command)}}
        case "http_get":
            return {"httpGet": _http(one.http_get)}
        case "tcp_socket" if isinstance(one, Probe):
            return {"tcpSocket": {"port": one.tcp_socket.port}}
        case "grpc" if isinstance(one, Probe):
            return {"grpc": given(port=one.grpc.port, service=one.grpc.service)}
        case _:
            return {}


def _http(action: HttpAction) -> dict[str, Any]:
    return given(
        path=action.path or "/",
        port=action.port,
        host=action.host,
        scheme="HTTPS" if action.tls else "HTTP",
        httpHeaders=[{"name": name, "value": value} for name, value in action.headers.items()],
    )


def _of_health_check(check: HealthCheck) -> dict[str, Any]:
    """A container that fails an engine's health check is replaced: that is liveness."""
    kind, command = (check.test[0], list(check.test[1:])) if check.test else ("NONE", [])
    if kind == "NONE":
        return {}
    return {
        "exec": {"command": ["/bin/sh", "-c", *command] if kind == "CMD-SHELL" else command},
        **given(
            initialDelaySeconds=whole(check.start_period_s),
            periodSeconds=whole(check.interval_s),
            timeoutSeconds=whole(check.timeout_s),
            failureThreshold=check.retries,
        ),
    }
