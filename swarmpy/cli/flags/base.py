"""Options that many commands share."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Any, ClassVar

import typer

from swarmpy.cli.flags.flags import Texts, many, none
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.output.table import Template

DEFAULT_TIMEOUT = "10m"


@dataclass(frozen=True)
class Format:
    """How something is printed: one of three manners, or by a template."""

    name: str
    template: Template | None = None

    TABLE: ClassVar[Format]
    JSON: ClassVar[Format]
    YAML: ClassVar[Format]

    def __str__(self) -> str:
        return self.name

    @classmethod
    def read(cls, text: Format | str) -> Format:
        """Return what is typed after --format; typer passes a default, too."""
        known = {str(one): one for one in (cls.TABLE, cls.JSON, cls.YAML)}
        return known.get(str(text)) or cls(str(text), Template.read(str(text)))


Format.TABLE, Format.JSON, Format.YAML = Format("table"), Format("json"), Format("yaml")


def _format_option(about: str, *names: str) -> Any:
    """Return an option that takes a manner or a template."""
    return typer.Option(
        "--format", *names, parser=Format.read, metavar="table|json|yaml|TEMPLATE", help=about
    )


FormatOption = Annotated[
    Format, _format_option("How to print it; '{{.Name}}' is a template.", "-o")
]


@dataclass(frozen=True)
class ListFlags:
    """How a list is printed, and what of it."""

    output: FormatOption = Format.TABLE
    quiet: Annotated[bool, typer.Option("--quiet", "-q", help="Print only ids.")] = False
    filter: Annotated[
        Texts,
        many("KEY=VALUE", "Only what has it: name=web, label=tier=front.", "--filter", "-f"),
    ] = none()
    no_trunc: Annotated[bool, typer.Option("--no-trunc", hidden=True)] = False
    """Asked for by habit: nothing is cut that a row needs."""
    no_resolve: Annotated[bool, typer.Option("--no-resolve", hidden=True)] = False
    """Likewise: a row has its id beside its name."""


@dataclass(frozen=True)
class InspectFlags:
    """How one object is printed."""

    output: Annotated[
        Format,
        _format_option("How to print it; '{{.Spec.Name}}' is a template.", "-f", "-o"),
    ] = Format.TABLE
    pretty: Annotated[bool, typer.Option("--pretty", hidden=True)] = False
    """Asked for by habit: it is."""


@dataclass(frozen=True, slots=True)
class WaitFlags:
    """Whether and how long a command waits for what it asked for."""

    detach: Annotated[bool, typer.Option("--detach", "-d", help="Return at once; do not wait.")] = (
        False
    )
    quiet: Annotated[bool, typer.Option("--quiet", "-q", help="Do not say how it goes on.")] = False
    timeout: Annotated[
        float,
        typer.Option(
            parser=duration_s, metavar="DURATION", help="How long to wait; it goes on without you."
        ),
    ] = DEFAULT_TIMEOUT  # type: ignore[assignment]  # typer parses defaults as well
