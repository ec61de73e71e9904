"""The subcommands that `swarmpy config` and `swarmpy secret` share."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from inspect import Signature, signature
from typing import Annotated, Protocol

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags import unsupported
from swarmpy.cli.flags.base import (
    AcceptOption,
    AllowEmptySecretsOption,
    Format,
    InspectFlags,
    ListFlags,
    YesOption,
    with_flags,
)
from swarmpy.cli.flags.files import (
    DecryptOption,
    DriverOption,
    FileArgument,
    FromEnvFileOption,
    FromFileOption,
    FromLiteralOption,
    LabelOption,
    TemplateOption,
    read_content,
)
from swarmpy.cli.flags.parse import labels
from swarmpy.cli.guard import Guard
from swarmpy.cli.output import render, time
from swarmpy.cli.output.serialize import plain
from swarmpy.cli.output.table import Columns
from swarmpy.core.model.file_versions import family_of, version_number
from swarmpy.pb.objects_pb2 import Config, Secret

StackOption = Annotated[
    str,
    typer.Option(
        "--stack",
        metavar="STACK",
        help="Stack that it belongs to, so that the stack's members can use it. "
        "Its name is then STACK_NAME.",
        show_default=False,
    ),
]
_KEY_COLUMNS: Columns[tuple[str, int]] = {
    "KEY": lambda entry: entry[0] or "(one file)",
    "SIZE": lambda entry: f"{entry[1]} B",
}


class WriteMethod(Protocol):
    """A client method that creates or updates a config or secret."""

    def __call__(  # noqa: PLR0913  as the client's methods
        self,
        client: SyncClient,
        name: str,
        data: bytes,
        /,
        *,
        entries: Mapping[str, bytes],
        template: bool,
        labels: Mapping[str, str],
        stack: str,
    ) -> Config | Secret: ...


@dataclass(frozen=True)
class FileResource[T: (Config, Secret)]:
    """The differences between configs and secrets: their name and their client methods."""

    name: str
    create: WriteMethod
    update: WriteMethod
    get: Callable[[SyncClient, str], T]
    list_all: Callable[[SyncClient], Sequence[T]]
    remove: Callable[[SyncClient, str], None]
    key_sizes: Callable[[T], Mapping[str, int]]
    """Returns the size in bytes of each key. A single file has the key ""."""
    inspect_note: str
    """The second paragraph of the help of `inspect`."""
    unsupported_flags: tuple[unsupported.UnsupportedFlag, ...] = ()
    """Flags of Docker's `create` that have no equivalent."""
    update_to_empty: WriteMethod | None = None
    """Replaces `update` with --allow-empty-secrets."""


def add_commands[T: (Config, Secret)](app: typer.Typer, resource: FileResource[T]) -> None:
    """Add `create`, `update`, `inspect`, `ls` and `rm` to `app`."""
    kind = resource.name
    columns: Columns[T] = {
        "ID": lambda row: row.id,
        "NAME": family_of,
        "VERSION": lambda row: str(version_number(row)),
        "KEYS": lambda row: str(len([key for key in resource.key_sizes(row) if key]) or ""),
        "SIZE": lambda row: f"{sum(resource.key_sizes(row).values())} B",
        "AGE": lambda row: time.age(row.created_at_ms),
    }

    create_help = f"Create a {kind} from a file, stdin or keys."
    app.command(
        "create", help=create_help, cls=unsupported.command_with(*resource.unsupported_flags)
    )(_write_command(kind, resource.create, lambda _, created: created.id))
    update_help = (
        f"Create a new version of a {kind}.\n\n"
        "Services that track the latest version get a rolling update, or their files change "
        "in place."
    )
    app.command("update", help=update_help)(
        _write_command(
            kind,
            resource.update,
            lambda name, updated: f"{name} is at version {version_number(updated)}",
            is_update=True,
            update_to_empty=resource.update_to_empty,
        )
    )

    inspect_help = f"Display the keys and sizes of a {kind}'s latest version."

    @app.command("inspect", help=f"{inspect_help}\n\n{resource.inspect_note}")
    @with_flags
    def inspect(
        reference: Annotated[str, typer.Argument(metavar=kind.upper())], flags: InspectFlags
    ) -> None:
        with SyncClient.connect() as client:
            found = resource.get(client, reference)
        if flags.output is Format.TABLE:
            render.show(list(resource.key_sizes(found).items()), _KEY_COLUMNS, flags.output, list)
        else:
            render.show([found], columns, flags.output, plain)

    @app.command("ls", help=f"List {kind}s.")
    @with_flags
    def ls(flags: ListFlags) -> None:
        with SyncClient.connect() as client:
            rows = resource.list_all(client)
        render.listing(rows, columns, lambda row: row.id, flags)

    @app.command("rm", help=f"Remove one or more unused {kind}s with all their versions.")
    def rm(
        references: Annotated[list[str], typer.Argument(metavar=f"{kind.upper()}...")],
        yes: YesOption = False,
    ) -> None:
        with SyncClient.connect() as client:
            for reference, _ in Guard(yes=yes).each(partial(resource.remove, client), references):
                render.echo(reference)


def _write_command(
    kind: str,
    write: WriteMethod,
    format_result: Callable[[str, Config | Secret], str],
    *,
    is_update: bool = False,
    update_to_empty: WriteMethod | None = None,
) -> Callable[..., None]:
    """Return a command that reads the content, calls `write` and prints the result."""

    def command(  # noqa: PLR0913, PLR0917  one parameter per flag
        name: Annotated[str, typer.Argument(metavar="NAME")],
        file: FileArgument = "",
        from_file: FromFileOption = None,
        from_literal: FromLiteralOption = None,
        from_env_file: FromEnvFileOption = None,
        template: TemplateOption = False,
        template_driver: DriverOption = "",
        label: LabelOption = None,
        stack: StackOption = "",
        decrypt: DecryptOption = None,
        yes: YesOption = False,
        accept: AcceptOption = None,
        allow_empty_secrets: AllowEmptySecretsOption = False,
    ) -> None:
        if template_driver not in {"", "golang"}:
            raise typer.BadParameter(
                f"unknown driver {template_driver!r}: expected golang",
                param_hint="--template-driver",
            )
        if decrypt is None and kind == "secret":
            decrypt = True
        content = read_content(file, from_file, from_literal, from_env_file, decrypt=decrypt)
        method = update_to_empty if update_to_empty and allow_empty_secrets else write
        with SyncClient.connect() as client:
            store = partial(
                method,
                client,
                name,
                content.data,
                entries=content.entries,
                template=template or template_driver == "golang",
                labels=labels(label or []),
                stack=stack,
            )
            result = Guard(yes=yes, accept=accept).run(store) if is_update else store()
        render.echo(format_result(name, result))

    omitted = set() if is_update else {"yes", "accept"}
    if update_to_empty is None:
        omitted.add("allow_empty_secrets")
    parameters = [x for x in signature(command).parameters.values() if x.name not in omitted]
    command.__signature__ = Signature(parameters)  # type: ignore[attr-defined]
    return command
