"""Options that many commands share.

Lets a command take many flags as one dataclass, so that commands can share them.

Puts what flags say where it belongs: one of some words, one of some items.
"""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Iterable, Mapping, MutableSequence
from dataclasses import MISSING, Field, dataclass, field, fields
from typing import Annotated, Any, ClassVar, TypeAlias, TypeVar, get_type_hints

import typer

from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.output.table import Template

T = TypeVar("T")


def one_of(choices: Mapping[str, T], text: str, option: str) -> T:
    """Return what `text` stands for. Raises typer.BadParameter naming the choices."""
    if text not in choices:
        raise typer.BadParameter(f"{text!r} is none of {', '.join(choices)}", param_hint=option)
    return choices[text]


def merge(present: MutableSequence[T], given: Iterable[T], key: Callable[[T], Any]) -> None:
    """Add what is given to what is present; of two with one key the given one stays."""
    for item in given:
        kept = [one for one in present if key(one) != key(item)]
        del present[:]
        present.extend([*kept, item])


def drop(present: MutableSequence[T], keys: Iterable[Any], key: Callable[[T], Any]) -> None:
    """Take away what has one of these keys; what is not there need not be."""
    for gone in keys:
        for one in [one for one in present if key(one) == gone]:
            present.remove(one)


Texts: TypeAlias = list[str]

ADDS = {"token_normalize_func": lambda word: word.removesuffix("-add")}
"""Context settings of a command that understands Docker's --label-add where --label is."""


def many(metavar: str, about: str, *names: str) -> Any:
    """Return an option that may be given often; its field's default is `none()`."""
    return typer.Option(*names, metavar=metavar, help=f"{about} May be given often.")


def none() -> Any:
    return field(default_factory=list)


def with_flags(command: Callable[..., None]) -> Callable[..., None]:
    """Return `command` as typer wants it: each field of its parameter `flags` is an option.

    The fields are annotated as typer's parameters are: `Annotated[int, typer.Option(...)]`.
    """
    hints = get_type_hints(command, include_extras=True)
    kind = hints.pop("flags")
    field_hints = get_type_hints(kind, include_extras=True)
    own = [
        parameter.replace(annotation=hints[name], kind=inspect.Parameter.KEYWORD_ONLY)
        for name, parameter in inspect.signature(command).parameters.items()
        if name != "flags"
    ]
    options = [
        inspect.Parameter(
            one.name,
            inspect.Parameter.KEYWORD_ONLY,
            annotation=field_hints[one.name],
            default=_default(one),
        )
        for one in fields(kind)
    ]

    @functools.wraps(command)
    def called(**values: Any) -> None:
        flags = kind(**{one.name: values.pop(one.name) for one in fields(kind)})
        command(**values, flags=flags)

    del called.__wrapped__  # typer would look through it
    called.__signature__ = inspect.Signature([*own, *options])  # type: ignore[attr-defined]
    called.__annotations__ = {one.name: one.annotation for one in [*own, *options]}
    return called


def _default(one: Field[Any]) -> Any:
    if one.default is not MISSING:
        return one.default
    if one.default_factory is not MISSING:
        return one.default_factory()
    return inspect.Parameter.empty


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
