"""Parses probes and hooks, such as "period=2s,http:8080/ready" or "exec:pg_isready -q".

The action comes last because a command can contain any character. Invalid input raises
typer.BadParameter.
"""

import shlex
from collections.abc import Callable
from typing import Any

import typer

from swarmpy.cli.flags.parse import duration_s
from swarmpy.pb.types_pb2 import ExecAction, GrpcAction, Hook, HttpAction, Probe, TcpAction

PROBE_SYNTAX = "[KEY=VALUE,...]http:PORT/PATH, https:PORT/PATH, tcp:PORT, grpc:PORT or exec:COMMAND"
HOOK_SYNTAX = "http:PORT/PATH, https:PORT/PATH or exec:COMMAND"
_KEYS: dict[str, tuple[str, Callable[[str], Any]]] = {
    "delay": ("initial_delay_s", duration_s),
    "period": ("period_s", duration_s),
    "timeout": ("timeout_s", duration_s),
    "failures": ("failure_threshold", int),
    "successes": ("success_threshold", int),
    "grace": ("grace_s", duration_s),
}


def probe(text: str) -> Probe:
    """Parse a probe: optional settings, then the action."""
    result = Probe()
    options, kind, argument = _split(text)
    for option in options:
        key, _, value = option.partition("=")
        if key not in _KEYS:
            known = ", ".join(_KEYS)
            raise typer.BadParameter(
                f"unknown option {option!r} in {text!r}: expected one of {known}"
            )
        field, convert = _KEYS[key]
        try:
            setattr(result, field, convert(value))
        except ValueError:
            raise typer.BadParameter(
                f"invalid option {option!r} in {text!r}: expected a number"
            ) from None
    match kind:
        case "http" | "https":
            result.http_get.CopyFrom(_http(kind, argument, text))
        case "tcp":
            result.tcp_socket.CopyFrom(TcpAction(port=_port(argument, text)))
        case "grpc":
            port, _, service = argument.partition("/")
            result.grpc.CopyFrom(GrpcAction(port=_port(port, text), service=service))
        case "exec":
            result.exec.CopyFrom(_exec(argument, text))
        case _:
            raise typer.BadParameter(f"invalid probe {text!r}: expected {PROBE_SYNTAX}")
    return result


def hook(text: str) -> Hook:
    options, kind, argument = _split(text)
    if options or kind not in {"http", "https", "exec"}:
        raise typer.BadParameter(f"invalid hook {text!r}: expected {HOOK_SYNTAX}")
    if kind == "exec":
        return Hook(exec=_exec(argument, text))
    return Hook(http_get=_http(kind, argument, text))


def _split(text: str) -> tuple[list[str], str, str]:
    """Return the options, the action type and the action's argument."""
    head, _, argument = text.partition(":")
    *options, kind = head.split(",")
    return options, kind, argument


def _http(kind: str, argument: str, text: str) -> HttpAction:
    port, slash, path = argument.partition("/")
    return HttpAction(port=_port(port, text), path=slash + path, tls=kind == "https")


def _exec(argument: str, text: str) -> ExecAction:
    try:
        command = shlex.split(argument)
    except ValueError as error:
        raise typer.BadParameter(f"{text!r}: {error}") from None
    if not command:
        raise typer.BadParameter(f"missing command in {text!r}")
    return ExecAction(command=command)


def _port(digits: str, text: str) -> int:
    if not digits.isdecimal() or not 0 < int(digits) < 65536:
        raise typer.BadParameter(
            f"invalid port {digits!r} in {text!r}: expected a number from 1 to 65535"
        )
    return int(digits)
