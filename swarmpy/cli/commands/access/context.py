"""`swarmpy context`: manages named connections to swarms."""

import os
from dataclasses import asdict
from pathlib import Path
from typing import Annotated, Any

import typer

from swarmpy.cli.flags.base import InspectFlags, ListFlags, with_flags
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render
from swarmpy.cli.output.table import Columns
from swarmpy.client.transport import contexts
from swarmpy.client.transport.contexts import Context, Contexts
from swarmpy.client.transport.targets import DEFAULT_CONTEXT, UNIX, LocalSocket, Managers, resolve
from swarmpy.errors import AlreadyExists, InUse, InvalidInput

app = group_app(
    "Manage connections to swarms.\n\nA context stores how to reach a swarm. It learns the "
    "swarm's managers, and uses another one if the first is down. The built-in context default "
    "uses SWARMPY_HOST, or else the local node."
)

NameArgument = Annotated[str, typer.Argument(metavar="NAME")]

_COLUMNS: Columns[dict[str, Any]] = {
    "NAME": lambda row: row["name"] + (" *" if row["current"] else ""),
    "DESCRIPTION": lambda row: row["description"],
    "HOST": lambda row: row["host"],
    "MANAGERS": lambda row: str(len(row["managers"]) or ""),
}


@app.command()
def create(
    name: NameArgument,
    host: Annotated[
        str,
        typer.Option(
            "--host",
            "-H",
            metavar="ADDRESS",
            help="ssh://[USER@]HOST[:PORT], HOST[:PORT] or unix:///PATH. Separate several "
            "managers with commas.",
        ),
    ],
    identity: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Client certificate and key for HOST[:PORT], from kubectl create token. "
            "The context stores the file's path.",
            show_default=False,
        ),
    ] = None,
    description: Annotated[str, typer.Option(help="Description of the context.")] = "",
    use: Annotated[bool, typer.Option("--use", help="Make it the current context.")] = False,
) -> None:
    """Create a context. It does not connect to the swarm."""
    contexts.check_name(name)
    if not host.strip():
        raise InvalidInput("--host is empty: expected an address such as ssh://root@host1")
    context = Context(name, host.strip(), _identity_path(host, identity), description)
    with contexts.edit() as stored:
        if name in stored.contexts:
            raise AlreadyExists.named("context", name)
        stored.contexts[name] = context
        if use:
            stored.current = name
    render.echo(name)
    if use:
        warn_if_overridden(name)


def _identity_path(host: str, identity: Path | None) -> str:
    """Return the absolute path of a readable identity if the address needs one."""
    if not isinstance(resolve(host), Managers):
        if identity is not None:
            raise InvalidInput(
                f"--identity does not apply to {host}",
                remedy="omit it; an SSH key belongs in ~/.ssh/config or in the SSH agent",
            )
        return ""
    if identity is None:
        raise InvalidInput(
            f"the managers at {host} require a client certificate",
            remedy="add --identity FILE, or connect with --host ssh://USER@HOST",
        )
    from swarmpy.client.transport.identity import read_stored_identity  # noqa: PLC0415  slow to import

    read_stored_identity(identity)
    return str(identity.absolute())


@app.command("ls")
@app.command("list", hidden=True)
@with_flags
def ls(flags: ListFlags) -> None:
    """List contexts. The one in use is marked with *."""
    stored = contexts.load()
    rows = [_row(stored, name) for name in (DEFAULT_CONTEXT, *sorted(stored.contexts))]
    render.listing(rows, _COLUMNS, lambda row: row["name"], flags, dict)


@app.command("use")
def use_context(name: NameArgument) -> None:
    """Set the current context. The name default selects the local node again."""
    with contexts.edit() as stored:
        stored.current = name if name == DEFAULT_CONTEXT else stored.get(name).name
    render.echo(name)
    warn_if_overridden(name)


@app.command()
def show() -> None:
    """Print the name of the context in use."""
    render.echo(_in_use(contexts.load()))


@app.command()
@with_flags
def inspect(
    names: Annotated[list[str] | None, typer.Argument(metavar="[NAME...]")] = None,
    *,
    flags: InspectFlags,
) -> None:
    """Display detailed information on one or more contexts. The default is the one in use."""
    stored = contexts.load()
    render.inspect_all([_row(stored, name) for name in names or [_in_use(stored)]], flags.output)


@app.command("rm")
@app.command("remove", hidden=True)
def rm(
    names: Annotated[list[str], typer.Argument(metavar="NAME...")],
    force: Annotated[
        bool, typer.Option("--force", "-f", help="Remove the current context too.")
    ] = False,
) -> None:
    """Remove one or more contexts, and credentials that were issued for them.

    Their swarms are not changed.
    """
    with contexts.edit() as stored:
        for name in dict.fromkeys(names):
            if name == DEFAULT_CONTEXT:
                contexts.check_name(name)
            if name == stored.current and not force:
                raise InUse(
                    f"{name!r} is the current context",
                    remedy="select another with swarmpy context use, or add --force",
                )
            stored.remove(name)
        in_use = {Path(context.identity) for context in stored.contexts.values()}
        for path in set(map(contexts.identity_file, names)) - in_use:
            path.unlink(missing_ok=True)
    for name in dict.fromkeys(names):
        render.echo(name)


def warn_if_overridden(name: str) -> None:
    """Warn if the environment keeps commands from using the new current context."""
    if os.environ.get("SWARMPY_HOST", "").strip():
        if name != DEFAULT_CONTEXT:
            render.warn("SWARMPY_HOST is set, and takes precedence over the current context")
    elif os.environ.get("SWARMPY_CONTEXT", "") not in {"", name}:
        render.warn("SWARMPY_CONTEXT is set, and takes precedence over the current context")


def _in_use(stored: Contexts) -> str:
    if os.environ.get("SWARMPY_HOST", "").strip():
        return DEFAULT_CONTEXT
    return os.environ.get("SWARMPY_CONTEXT") or stored.current


def _row(stored: Contexts, name: str) -> dict[str, Any]:
    context = _default_context() if name == DEFAULT_CONTEXT else stored.get(name)
    managers = list(context.managers)
    return {**asdict(context), "managers": managers, "current": name == _in_use(stored)}


def _default_context() -> Context:
    if host := os.environ.get("SWARMPY_HOST", "").strip():
        identity = os.environ.get("SWARMPY_IDENTITY", "")
        return Context(DEFAULT_CONTEXT, host, identity, "Set by SWARMPY_HOST")
    local = resolve(None)
    assert isinstance(local, LocalSocket)
    return Context(DEFAULT_CONTEXT, f"{UNIX}{local.path}", description="The local node")
