"""`swarmpy service`: manages services and their rolling updates."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags import unsupported
from swarmpy.cli.flags.base import (
    ACCEPT_ADD_SUFFIX,
    InspectFlags,
    ListFlags,
    WaitFlags,
    parse_choice,
    with_flags,
)
from swarmpy.cli.flags.ports import format_ports
from swarmpy.cli.flags.resolve_image import digests_of
from swarmpy.cli.flags.service import ServiceFlags, UpdateFlags
from swarmpy.cli.flags.service_spec import apply_change, apply_flags
from swarmpy.cli.go_flags import COMMAND_METAVAR
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.logs import LogFlags, print_logs
from swarmpy.cli.output.progress import wait
from swarmpy.cli.output.serialize import plain
from swarmpy.cli.output.table import Columns
from swarmpy.cli.output.tasks import show_tasks
from swarmpy.core.container.images import resolvable_images
from swarmpy.core.model.service import is_job, recorded_job_status
from swarmpy.core.update.status import update_pause_reason
from swarmpy.pb.control_pb2 import ListServicesResponse, ServiceTally
from swarmpy.pb.objects_pb2 import JOB_STATE_FAILED, Revision, Service
from swarmpy.pb.specs_pb2 import (
    BareMode,
    ContainerSpec,
    GlobalJobMode,
    GlobalMode,
    ReplicatedJobMode,
    ReplicatedMode,
    ServiceSpec,
    StatefulMode,
    TaskSpec,
)
from swarmpy.pb.types_pb2 import UpdateConfig

app = group_app("Manage services.\n\nSERVICE is an ID, a unique ID prefix or a name.")

ServiceArgument = Annotated[str, typer.Argument(metavar="SERVICE")]

MONITOR_S = 5.0
"""Default of --update-monitor."""


@app.command("create", cls=unsupported.command_with(*unsupported.WINDOWS))
@with_flags
def create(
    image: Annotated[str, typer.Argument(metavar="IMAGE")],
    argv: Annotated[
        list[str] | None, typer.Argument(metavar=COMMAND_METAVAR, show_default=False)
    ] = None,
    name: Annotated[
        str, typer.Option(help="Service name. Default: the image name.", show_default=False)
    ] = "",
    mode: Annotated[
        str,
        typer.Option(
            metavar="replicated|global|stateful|bare|replicated-job|global-job",
            help="Service mode.",
        ),
    ] = "replicated",
    *,
    flags: ServiceFlags,
) -> None:
    """Create a service and wait for it to converge."""
    spec = ServiceSpec(
        name=name or default_service_name(image),
        task=TaskSpec(containers=[ContainerSpec(name="main", image=image, args=argv or [])]),
        update=UpdateConfig(parallelism=1, monitor_s=MONITOR_S),
        rollback=UpdateConfig(parallelism=1, monitor_s=MONITOR_S),
    )
    _set_mode(spec, mode)
    apply_flags(spec, flags)
    with SyncClient.connect() as client:
        _print_and_wait(client, client.create_service(spec), flags)


@app.command(
    "update", cls=unsupported.command_with(*unsupported.WINDOWS), context_settings=ACCEPT_ADD_SUFFIX
)
@with_flags
def update(
    service: ServiceArgument,
    flags: UpdateFlags,
) -> None:
    """Update a service and wait for it to converge.

    Tasks are replaced according to the service's update settings. As in Docker, flags that add a
    value also accept the suffix -add: --env-add is --env.
    """
    with SyncClient.connect() as client:
        found = client.service(service)
        spec = ServiceSpec()
        spec.CopyFrom(found.spec)
        apply_change(spec, flags)
        spec.task.force_update += flags.force
        if flags.rollback:
            if spec != found.spec:
                raise typer.BadParameter("--rollback cannot be combined with other changes")
            updated = client.rollback(found.id)
        else:
            updated = _update(client, found, spec, flags)
        _print_and_wait(client, updated, flags)


def _update(client: SyncClient, found: Service, spec: ServiceSpec, flags: UpdateFlags) -> Service:
    """Update a service to `spec`, with the digest that the tag of --image has now."""
    images = [image for image in resolvable_images(spec) if image == flags.image]
    resolved = client.resolve_images(images, service=found.id)
    if spec == found.spec and not resolved.digests and not resolved.errors:
        raise typer.BadParameter("nothing to change; use --force to replace every task")
    return client.update_service(
        found.id,
        spec,
        version=found.version,
        reason=flags.reason,
        image_digests=digests_of(resolved),
    )


def _print_and_wait(client: SyncClient, service: Service, flags: WaitFlags) -> None:
    render.echo(service.id if flags.quiet else f"{service.id} {service.spec.name}")
    wait(client, service, flags)


@app.command("scale")
@with_flags
def scale(
    scales: Annotated[list[str], typer.Argument(metavar="SERVICE=REPLICAS...")], flags: WaitFlags
) -> None:
    """Scale one or more services.

    For a replicated job, REPLICAS is the number of completions.
    """
    sizes = [_parse_scale(text) for text in scales]
    with SyncClient.connect() as client:
        for scaled, size in [(client.scale(service, size), size) for service, size in sizes]:
            render.echo(f"{scaled.spec.name} scaled to {size}")
            wait(client, scaled, flags)


@app.command("rollback")
@with_flags
def rollback(
    service: ServiceArgument,
    to: Annotated[
        int,
        typer.Option(
            "--to",
            metavar="REVISION",
            min=0,
            help="Revision to roll back to. Default: the previous one.",
        ),
    ] = 0,
    *,
    flags: WaitFlags,
) -> None:
    """Revert a service to its previous spec or to a given revision."""
    with SyncClient.connect() as client:
        rolled_back = client.rollback(service, revision=to)
        render.echo(f"{rolled_back.id} {rolled_back.spec.name}")
        wait(client, rolled_back, flags)


_REVISION_COLUMNS: Columns[Revision] = {
    "REVISION": lambda row: str(row.number),
    "IMAGE": lambda row: ", ".join(container.image for container in row.spec.task.containers),
    "REASON": lambda row: row.reason,
    "AGE": lambda row: time.age(row.created_at_ms),
    "BY": lambda row: row.deployed_by,
}


@app.command("history")
@with_flags
def history(service: ServiceArgument, flags: ListFlags) -> None:
    """List the revisions of a service. The last one is current."""
    with SyncClient.connect() as client:
        revisions = client.revisions(service)
    render.listing(revisions, _REVISION_COLUMNS, lambda row: str(row.number), flags)


@app.command("pause")
def pause(service: ServiceArgument) -> None:
    """Pause updates of a service until it is resumed."""
    with SyncClient.connect() as client:
        render.echo(client.pause(service).spec.name)


@app.command("resume")
@with_flags
def resume(service: ServiceArgument, flags: WaitFlags) -> None:
    """Resume updates of a service.

    This also resumes an update that was paused because it failed.
    """
    with SyncClient.connect() as client:
        resumed = client.resume(service)
        render.echo(resumed.spec.name)
        wait(client, resumed, flags)


@app.command("restart")
@with_flags
def restart(service: ServiceArgument, flags: WaitFlags) -> None:
    """Restart a service with a rolling update. A job runs again."""
    with SyncClient.connect() as client:
        restarted = client.restart(service)
        render.echo(f"{restarted.id} {restarted.spec.name}")
        wait(client, restarted, flags)


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List services."""
    with SyncClient.connect() as client:
        response = client.services()
    show_services(response, flags)


@app.command("ps")
@with_flags
def ps(
    service: ServiceArgument,
    *,
    flags: ListFlags,
) -> None:
    """List the tasks of a service by slot, including replaced tasks."""
    with SyncClient.connect() as client:
        tasks = client.tasks(service=service, ended=True)
        show_tasks(client, tasks, flags, service=client.service(service))


@app.command("inspect")
@with_flags
def inspect(
    services: Annotated[list[str], typer.Argument(metavar="SERVICE...")], flags: InspectFlags
) -> None:
    """Display detailed information on one or more services."""
    with SyncClient.connect() as client:
        render.inspect_all([client.service(service) for service in services], flags.output)


@app.command("logs")
@with_flags
def logs(service: ServiceArgument, flags: LogFlags) -> None:
    """Fetch the logs of a service, merged in time order."""
    with SyncClient.connect() as client:
        print_logs(client, service, client.tasks(service=service, ended=True), flags)


@app.command("rm")
@with_flags
def rm(
    services: Annotated[list[str], typer.Argument(metavar="SERVICE...")],
    flags: WaitFlags,
    volumes: Annotated[
        bool,
        typer.Option(
            "--volumes", help="Also delete the services' per-slot volumes and their data."
        ),
    ] = False,
) -> None:
    """Remove one or more services.

    Unless --detach is given, the names can be reused when the command returns.
    """
    with SyncClient.connect() as client:
        removed_ids = []
        for service in services:
            removed_ids.append(client.remove_service(service, volumes=volumes))
            render.echo(service)
        if not flags.detach:
            client.wait_gone(services=removed_ids, timeout_s=flags.timeout)


@dataclass(frozen=True, slots=True)
class _Row:
    service: Service
    tally: ServiceTally


def _replicas(row: _Row) -> str:
    tally = row.tally
    if not is_job(row.service):
        paused = " (updates paused)" if update_pause_reason(row.service) else ""
        return f"{tally.running}/{tally.wanted}{paused}"
    is_failed = recorded_job_status(row.service).state == JOB_STATE_FAILED
    state = "failed" if is_failed else f"{tally.running} running"
    return f"{tally.completed}/{tally.wanted} completed, {state}"


_COLUMNS: Columns[_Row] = {
    "ID": lambda row: row.service.id,
    "NAME": lambda row: row.service.spec.name,
    "MODE": lambda row: str(row.service.spec.WhichOneof("mode")).replace("_", "-"),
    "REPLICAS": _replicas,
    "IMAGE": lambda row: ", ".join(
        container.image for container in row.service.spec.task.containers
    ),
    "PORTS": lambda row: format_ports(row.service.ports),
    "AGE": lambda row: time.age(row.service.created_at_ms),
}


def show_services(response: ListServicesResponse, flags: ListFlags) -> None:
    """Print services with their running and desired task counts."""
    tallies = {tally.service_id: tally for tally in response.tallies}
    rows = [
        _Row(service, tallies[service.id])
        for service in sorted(response.services, key=lambda service: service.spec.name)
    ]
    render.listing(
        rows,
        _COLUMNS,
        lambda row: row.service.id,
        flags,
        lambda row: {
            **plain(row.service),
            "running": row.tally.running,
            "wanted": row.tally.wanted,
        },
    )


def default_service_name(image: str) -> str:
    """Return the default service name for an image: `web` for `registry/team/web:1`."""
    return image.rpartition("/")[2].partition("@")[0].partition(":")[0]


def _set_mode(spec: ServiceSpec, mode: str) -> None:
    modes = {
        "replicated": ServiceSpec(replicated=ReplicatedMode(replicas=1)),
        "global": ServiceSpec(**{"global": GlobalMode()}),  # type: ignore[arg-type]  # a keyword
        "stateful": ServiceSpec(stateful=StatefulMode(replicas=1)),
        "bare": ServiceSpec(bare=BareMode()),
        "replicated-job": ServiceSpec(replicated_job=ReplicatedJobMode(completions=1)),
        "global-job": ServiceSpec(global_job=GlobalJobMode()),
    }
    spec.MergeFrom(parse_choice(modes, mode, "--mode"))


def _parse_scale(text: str) -> tuple[str, int]:
    service, _, replicas = text.rpartition("=")
    if not service or not replicas.isdecimal():
        raise typer.BadParameter(
            f"invalid argument {text!r}: expected SERVICE=REPLICAS, such as web=3"
        )
    return service, int(replicas)
