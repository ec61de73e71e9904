"""Generates objects from command-line flags, for `create`, `run`, `expose` and `autoscale`."""

from __future__ import annotations

import base64
from dataclasses import dataclass
from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.files import (
    FromEnvFileOption,
    FromFileOption,
    FromLiteralOption,
    given_content,
)
from swarmpy.cli.flags.parse import read_given
from swarmpy.cli.kubectl.making import workload, written
from swarmpy.cli.kubectl.objects import look, matching
from swarmpy.cli.kubectl.roles import KINDS, access_object
from swarmpy.cli.kubectl.route_objects import RouteFlags, route_object
from swarmpy.cli.kubectl.targets import read_targets
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.cluster import DEFAULT_NAMESPACE, Object
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.encode.selectors import Wanted


@dataclass(frozen=True, slots=True)
class CreateFlags(RouteFlags):
    image: Annotated[str, typer.Option(help="Image of a deployment, job or cronjob.")] = ""
    replicas: Annotated[int, typer.Option(min=0, help="Number of replicas of a deployment.")] = 1
    port: Annotated[
        int, typer.Option(min=0, max=65535, help="Port that the container listens on.")
    ] = 0
    schedule: Annotated[str, typer.Option(help="Schedule of a cronjob, such as '*/5 * * * *'.")] = (
        ""
    )
    from_: Annotated[
        str, typer.Option("--from", metavar="cronjob/NAME", help="Create a job from this cronjob.")
    ] = ""
    from_file: FromFileOption = None
    from_literal: FromLiteralOption = None
    from_env_file: FromEnvFileOption = None
    cert: Annotated[str, typer.Option(metavar="FILE", help="Certificate of a tls secret.")] = ""
    key: Annotated[str, typer.Option(metavar="FILE", help="Private key of a tls secret.")] = ""
    type_: Annotated[str, typer.Option("--type", help="Type of a generic secret.")] = "Opaque"
    docker_server: Annotated[
        str, typer.Option(metavar="HOST", help="Registry of a docker-registry secret.")
    ] = "docker.io"
    docker_username: Annotated[str, typer.Option(help="User name for the registry.")] = ""
    docker_password: Annotated[str, typer.Option(help="Password for the registry.")] = ""
    docker_email: Annotated[str, typer.Option(hidden=True)] = ""
    output: Annotated[
        str,
        typer.Option(
            "--output", "-o", metavar="yaml|json|name", help="Print the resource in this format."
        ),
    ] = ""


def generate(words: list[str], flags: CreateFlags) -> Object:  # noqa: PLR0911  one per kind
    """Build the object for `KIND NAME [COMMAND...]`. Raises InvalidInput."""
    kind = find_kind(words[0])
    if kind.name == "Secret":
        return _secret(words[1:], flags)
    if kind.name in {"Service", "Ingress"}:
        return route_object(kind.name, words[1:], flags)
    if len(words) < 2:
        raise InvalidInput(f"a name is required for the {kind.name}")
    name, command = words[1], words[2:]
    match kind.name:
        case "Namespace":
            return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
        case "ConfigMap":
            return _config_map(name, flags)
        case "Job" if flags.from_:
            return _run_of(name, flags)
        case "Deployment" | "Job":
            replicas, port = flags.replicas, flags.port
            _require(flags.image, "--image")
            return workload(
                kind.name, name, flags.image, command=command, replicas=replicas, port=port
            )
        case "CronJob":
            _require(flags.image, "--image")
            _require(flags.schedule, "--schedule")
            job = workload("Job", name, flags.image, command=command)
            spec = {"schedule": flags.schedule, "jobTemplate": {"spec": job["spec"]}}
            return written("CronJob", "batch/v1", name, spec)
        case name_of_kind if name_of_kind in KINDS:
            return access_object(name_of_kind, name, flags)
        case _:
            raise InvalidInput(
                f"{kind.plural} can only be created from a manifest", remedy="use create -f FILE"
            )


def _require(value: str, flag: str) -> None:
    if not value:
        raise InvalidInput(f"{flag} is required")


def _config_map(name: str, flags: CreateFlags) -> Object:
    content = given_content("", flags.from_file, flags.from_literal, flags.from_env_file).entries
    text: dict[str, str] = {}
    binary: dict[str, str] = {}
    for key, data in content.items():
        try:
            text[key] = data.decode()
        except UnicodeDecodeError:
            binary[key] = _encoded(data)
    found: dict[str, Any] = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
    return {**found, "data": text, **({"binaryData": binary} if binary else {})}


def _secret(words: list[str], flags: CreateFlags) -> Object:
    """Build the Secret for `secret generic NAME` or `secret tls NAME`."""
    kind, name = words if len(words) == 2 else ("", "")
    if kind == "generic":
        content = given_content("", flags.from_file, flags.from_literal, flags.from_env_file)
        data, type_ = content.entries, flags.type_
    elif kind == "tls":
        _require(flags.cert and flags.key, "each of --cert and --key")
        files = {"tls.crt": flags.cert, "tls.key": flags.key}
        data, type_ = {key: read_given(path) for key, path in files.items()}, "kubernetes.io/tls"
    else:
        raise InvalidInput(
            "expected secret generic NAME, or secret tls NAME",
            remedy="for a registry, use swarmpy registry login",
        )
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": name},
        "type": type_,
        "data": {key: _encoded(content) for key, content in data.items()},
    }


def _encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _run_of(name: str, flags: CreateFlags) -> Object:
    """Build a Job from the job template of the CronJob named by --from."""
    asked = read_targets([flags.from_])
    if asked[0].kind.name != "CronJob":
        raise InvalidInput(f"invalid --from {flags.from_!r}: expected cronjob/NAME")
    wanted = Wanted(flags.namespace or DEFAULT_NAMESPACE)
    with SyncClient.connect() as client:
        [(_, one)] = matching(look(client, asked, wanted), asked, wanted)
    return written("Job", "batch/v1", name, one["spec"]["jobTemplate"]["spec"])
