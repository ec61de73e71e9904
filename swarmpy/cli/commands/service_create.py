"""`swarmpy service create` and `update`, whose many flags the other subcommands need not load."""

from functools import partial
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.service import ServiceArgument
from swarmpy.cli.flags import unsupported
from swarmpy.cli.flags.base import (
    ACCEPT_ADD_SUFFIX,
    AcceptOption,
    WaitFlags,
    YesOption,
    parse_choice,
    with_flags,
)
from swarmpy.cli.flags.resolve_image import digests_of
from swarmpy.cli.flags.service import ServiceFlags, UpdateFlags
from swarmpy.cli.flags.service_spec import apply_change, apply_flags
from swarmpy.cli.go_flags import COMMAND_METAVAR
from swarmpy.cli.guard import Guard
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render
from swarmpy.cli.output.progress import wait
from swarmpy.core.container.images import resolvable_images
from swarmpy.pb.objects_pb2 import Service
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

app = group_app("")

MONITOR_S = 5.0
"""Default of --update-monitor."""


@app.command("create", cls=unsupported.command_with(*unsupported.WINDOWS))
@with_flags
def create(  # noqa: PLR0913  one parameter per flag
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
    yes: YesOption = False,
    accept: AcceptOption = None,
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
        created = Guard(yes=yes, accept=accept).run(partial(client.create_service, spec))
        undo = f"swarmpy service rm {created.spec.name}"
        _print_and_wait(client, created, flags, "deployment", undo)


@app.command(
    "update", cls=unsupported.command_with(*unsupported.WINDOWS), context_settings=ACCEPT_ADD_SUFFIX
)
@with_flags
def update(
    service: ServiceArgument,
    flags: UpdateFlags,
    yes: YesOption = False,
    accept: AcceptOption = None,
) -> None:
    """Update a service and wait for it to converge.

    Tasks are replaced according to the service's update settings. As in Docker, flags that add a
    value also accept the suffix -add: --env-add is --env.
    """
    guard = Guard(yes=yes, accept=accept)
    with SyncClient.connect() as client:
        found = client.service(service)
        spec = ServiceSpec()
        spec.CopyFrom(found.spec)
        apply_change(spec, flags)
        spec.task.force_update += flags.force
        if flags.rollback:
            if spec != found.spec:
                raise typer.BadParameter("--rollback cannot be combined with other changes")
            rolled_back = guard.run(partial(client.rollback, found.id))
            _print_and_wait(client, rolled_back, flags, "rollback")
        else:
            updated = _update(client, guard, found, spec, flags)
            undo = f"swarmpy service rollback {found.spec.name}"
            _print_and_wait(client, updated, flags, "update", undo)


def _update(
    client: SyncClient, guard: Guard, found: Service, spec: ServiceSpec, flags: UpdateFlags
) -> Service:
    """Update a service to `spec`, with the digest that the tag of --image has now."""
    images = [image for image in resolvable_images(spec) if image == flags.image]
    resolved = client.resolve_images(images, service=found.id)
    if spec == found.spec and not resolved.digests and not resolved.errors:
        raise typer.BadParameter("nothing to change; use --force to replace every task")
    change = partial(
        client.update_service,
        found.id,
        spec,
        version=found.version,
        reason=flags.reason,
        image_digests=digests_of(resolved),
    )
    return guard.run(change)


def _print_and_wait(
    client: SyncClient, service: Service, flags: WaitFlags, what: str, undo: str = ""
) -> None:
    render.echo(service.id if flags.quiet else f"{service.id} {service.spec.name}")
    wait(client, service, flags, what, undo)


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
