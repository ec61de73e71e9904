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
    read_content,
)
from swarmpy.cli.flags.parse import read_input_file
from swarmpy.cli.kubectl.making import build_object, build_workload
from swarmpy.cli.kubectl.objects import fetch_snapshot, select_objects
from swarmpy.cli.kubectl.roles import RBAC_KINDS, build_rbac_object
from swarmpy.cli.kubectl.route_objects import RouteFlags, build_service_or_ingress
from swarmpy.cli.kubectl.targets import parse_targets
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.cluster import DEFAULT_NAMESPACE, Object
from swarmpy.kubernetes.encode.kinds import find_kind
from swarmpy.kubernetes.encode.selectors import Selection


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


def generate(args: list[str], flags: CreateFlags) -> Object:  # noqa: PLR0911  one per kind
    """Build the object for `KIND NAME [COMMAND...]`. Raises InvalidInput."""
    kind = find_kind(args[0])
    if kind.name == "Secret":
        return _secret(args[1:], flags)
    if kind.name in {"Service", "Ingress"}:
        return build_service_or_ingress(kind.name, args[1:], flags)
    if len(args) < 2:
        raise InvalidInput(f"a name is required for the {kind.name}")
    name, command = args[1], args[2:]
    match kind.name:
        case "Namespace":
            return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
        case "ConfigMap":
            return _config_map(name, flags)
        case "Job" if flags.from_:
            return _job_from_cron_job(name, flags)
        case "Deployment" | "Job":
            replicas, port = flags.replicas, flags.port
            _require(flags.image, "--image")
            return build_workload(
                kind.name, name, flags.image, command=command, replicas=replicas, port=port
            )
        case "CronJob":
            _require(flags.image, "--image")
            _require(flags.schedule, "--schedule")
            job = build_workload("Job", name, flags.image, command=command)
            spec = {"schedule": flags.schedule, "jobTemplate": {"spec": job["spec"]}}
            return build_object("CronJob", "batch/v1", name, spec)
        case name_of_kind if name_of_kind in RBAC_KINDS:
            return build_rbac_object(name_of_kind, name, flags)
        case _:
            raise InvalidInput(
                f"{kind.plural} can only be created from a manifest", remedy="use create -f FILE"
            )


def _require(value: str, flag: str) -> None:
    if not value:
        raise InvalidInput(f"{flag} is required")


def _config_map(name: str, flags: CreateFlags) -> Object:
    content = read_content("", flags.from_file, flags.from_literal, flags.from_env_file).entries
    text: dict[str, str] = {}
    binary: dict[str, str] = {}
    for key, data in content.items():
        try:
            text[key] = data.decode()
        except UnicodeDecodeError:
            binary[key] = _base64(data)
    config_map: dict[str, Any] = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": name},
    }
    return {**config_map, "data": text, **({"binaryData": binary} if binary else {})}


def _secret(args: list[str], flags: CreateFlags) -> Object:
    """Build the Secret for `secret generic NAME` or `secret tls NAME`."""
    kind, name = args if len(args) == 2 else ("", "")
    if kind == "generic":
        content = read_content("", flags.from_file, flags.from_literal, flags.from_env_file)
        data, type_ = content.entries, flags.type_
    elif kind == "tls":
        _require(flags.cert and flags.key, "each of --cert and --key")
        files = {"tls.crt": flags.cert, "tls.key": flags.key}
        data, type_ = (
            {key: read_input_file(path) for key, path in files.items()},
            "kubernetes.io/tls",
        )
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
        "data": {key: _base64(content) for key, content in data.items()},
    }


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _job_from_cron_job(name: str, flags: CreateFlags) -> Object:
    """Build a Job from the job template of the CronJob named by --from."""
    targets = parse_targets([flags.from_])
    if targets[0].kind.name != "CronJob":
        raise InvalidInput(f"invalid --from {flags.from_!r}: expected cronjob/NAME")
    selection = Selection(flags.namespace or DEFAULT_NAMESPACE)
    with SyncClient.connect() as client:
        [(_, cron_job)] = select_objects(
            fetch_snapshot(client, targets, selection), targets, selection
        )
    return build_object("Job", "batch/v1", name, cron_job["spec"]["jobTemplate"]["spec"])
