"""A group of commands that imports a command's module when somebody asks for it.

So `--help` and a mistyped command cost no more than reading the names.

Makes the typer app of a noun, all in one manner.
"""

from __future__ import annotations

import importlib
from collections.abc import Mapping
from difflib import get_close_matches
from importlib.util import find_spec
from typing import Any, ClassVar

import typer
import typer.main
from typer.core import TyperGroup


def noun(about: str) -> typer.Typer:
    """Return an app whose commands are this noun's verbs."""
    app = typer.Typer(
        help=about,
        no_args_is_help=True,
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
        add_completion=False,
    )

    @app.callback()
    def nothing_in_common() -> None:
        pass

    return app


def verb() -> typer.Typer:
    """Return an app that is one command."""
    return typer.Typer(rich_markup_mode=None, pretty_exceptions_enable=False, add_completion=False)


COMMAND_PACKAGES = ("swarmpy.cli.commands", "swarmpy.cli.local", "swarmpy.cli")


class LazyGroup(TyperGroup):
    """Knows the names of all its commands, and imports a module for one."""

    packages: ClassVar[tuple[str, ...]] = COMMAND_PACKAGES
    about: ClassVar[Mapping[str, str]]
    """Name -> what it is for. Its module has that name, "-" as "_", and a typer app in `app`."""

    elsewhere: ClassVar[Mapping[str, str]] = {}
    """What other programs call a command -> what does it here."""

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        """Find the command; of one that is not there, say which one is meant."""
        asked = args[0]
        if self.get_command(ctx, asked) is None and not asked.startswith("-"):
            if there := self.elsewhere.get(asked):
                ctx.fail(f"No such command {asked!r}. Here it is: {there}")
            if near := get_close_matches(asked, self.known(), n=1):
                ctx.fail(f"No such command {asked!r}. Did you mean {near[0]}?")
        return super().resolve_command(ctx, args)

    def known(self) -> list[str]:
        """Return every name that is understood."""
        return list(self.about)

    def list_commands(self, ctx: Any) -> list[str]:
        return list(self.about)

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        if cmd_name not in self.about:
            return None
        return load(self.packages, cmd_name)

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """List the commands without importing them."""
        with formatter.section("Commands"):
            formatter.write_dl(list(self.about.items()))


def load(packages: tuple[str, ...], name: str) -> Any:
    """Import a command's module; return the command."""
    candidates = (f"{package}.{name.replace('-', '_')}" for package in packages)
    module = importlib.import_module(next(filter(find_spec, candidates)))
    command = typer.main.get_command(module.app)
    command.name = name
    return command
