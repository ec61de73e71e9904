"""Typer app factories, and a command group that imports each command's module on demand.

Lazy imports keep `--help` and mistyped commands fast.
"""

import copy
import importlib
from collections.abc import Callable, Mapping, Sequence
from difflib import get_close_matches
from functools import cache
from importlib.util import find_spec
from keyword import iskeyword
from typing import Any, ClassVar

import typer
import typer.main
from typer._click.shell_completion import CompletionItem
from typer.core import TyperGroup
from typer.models import CommandInfo

from swarmpy.cli.go_flags import DockerCommand
from swarmpy.cli.parameters import LateValidation


class _App(typer.Typer):
    """An app whose commands accept Docker's flag syntax unless they name another class."""

    def command[F: Callable[..., Any]](
        self, name: str | None = None, **settings: Any
    ) -> Callable[[F], F]:
        settings.setdefault("cls", DockerCommand)
        return super().command(name, **settings)


class _DeferredGroup(LateValidation, TyperGroup):
    """A group that builds only the subcommand that is run; each one takes almost a millisecond.

    It imports the modules in `more` only for a subcommand that it does not have.
    """

    more: ClassVar[tuple[str, ...]]
    deferred: Sequence[CommandInfo] = ()

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        if args[0] == "cp" and not (ctx.resilient_parsing or self.get_command(ctx, "cp")):
            ctx.fail("No such command 'cp'. Use: swarmpy cp")
        return super().resolve_command(ctx, args)

    def list_commands(self, ctx: Any) -> list[str]:
        self._build_all()
        return super().list_commands(ctx)

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        if cmd_name not in self.commands:
            self._build([info for info in self.deferred if _name_of(info) == cmd_name])
        for module in self.more:
            if cmd_name not in self.commands:
                self._import(module)
        if cmd_name not in self.commands:
            self._build_all()
        return super().get_command(ctx, cmd_name)

    def _build(self, infos: Sequence[CommandInfo]) -> None:
        built = {
            _name_of(info): typer.main.get_command_from_info(
                info, pretty_exceptions_short=True, rich_markup_mode=None
            )
            for info in infos
        }
        self.commands = {**built, **self.commands}

    def _build_all(self) -> None:
        self._build(self.deferred)
        self.deferred = ()
        for module in reversed(self.more):
            self._import(module)

    def _import(self, module: str) -> None:
        group = typer.main.get_group(importlib.import_module(module).app)
        self.commands = {**group.commands, **self.commands}


def _name_of(info: CommandInfo) -> str:
    assert info.callback is not None
    return info.name or typer.main.get_command_name(info.callback.__name__)


def group_app(help_text: str, *, more: tuple[str, ...] = ()) -> typer.Typer:
    """Return a Typer app for a command that has subcommands.

    `more` names modules whose `app` has further subcommands that are slow to load.
    """
    app = _App(
        cls=type("Group", (_DeferredGroup,), {"more": more}),
        help=help_text,
        no_args_is_help=True,
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
        add_completion=False,
    )

    @app.callback()
    def no_group_options() -> None:
        pass

    return app


def command_app() -> typer.Typer:
    """Return a Typer app for a single command."""
    return _App(rich_markup_mode=None, pretty_exceptions_enable=False, add_completion=False)


COMMAND_PACKAGES = (
    "swarmpy.cli.commands",
    "swarmpy.cli.local",
    "swarmpy.cli.commands.access",
    "swarmpy.cli",
    "swarmpy.cli.commands.volume",
    "swarmpy.cli.commands.networking",
    "swarmpy.cli.commands.monitoring",
)


class LazyGroup(LateValidation, TyperGroup):
    """A command group that lists its commands by name and imports only the one that is run."""

    packages: ClassVar[tuple[str, ...]] = COMMAND_PACKAGES
    summaries: ClassVar[Mapping[str, str]]
    """Command name -> one-line help.

    The command's module has the same name, with "_" for "-", and defines a Typer app `app`.
    """

    equivalents: ClassVar[Mapping[str, str]] = {}
    """Another tool's name for a command -> the equivalent swarmpy command."""

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        """Resolve the command, or fail with a suggestion if it does not exist."""
        name = args[0]
        if self.get_command(ctx, name) is None and not name.startswith("-"):
            if equivalent := self.equivalents.get(name):
                ctx.fail(f"No such command {name!r}. Use: {equivalent}")
            if matches := get_close_matches(name, self.known(), n=1):
                ctx.fail(f"No such command {name!r}. Did you mean {matches[0]}?")
        return super().resolve_command(ctx, args)

    def known(self) -> list[str]:
        """Return every accepted command name."""
        return list(self.summaries)

    def list_commands(self, ctx: Any) -> list[str]:
        return list(self.summaries)

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        if cmd_name not in self.summaries:
            return None
        return load_command(self.packages, cmd_name)

    def shell_complete(self, ctx: Any, incomplete: str) -> list[CompletionItem]:
        """Complete command names and options without importing the commands."""
        commands = [
            CompletionItem(name, help=summary)
            for name, summary in self.summaries.items()
            if name.startswith(incomplete)
        ]
        return [*commands, *super(TyperGroup, self).shell_complete(ctx, incomplete)]

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """List the commands without importing them."""
        with formatter.section("Commands"):
            formatter.write_dl(list(self.summaries.items()))


@cache
def load_command(packages: tuple[str, ...], name: str) -> Any:
    """Import the command's module from the first package that has it, and return the command."""
    module_name = f"{name}_" if iskeyword(name) else name.replace("-", "_")
    candidates = (f"{package}.{module_name}" for package in packages)
    app = copy.copy(importlib.import_module(next(filter(find_spec, candidates))).app)
    command: Any
    if isinstance(app.info.cls, type) and issubclass(app.info.cls, _DeferredGroup):
        deferred, app.registered_commands = app.registered_commands, []
        command = typer.main.get_group(app)
        command.deferred = deferred
    else:
        command = typer.main.get_command(app)
    command.name = name
    return command
