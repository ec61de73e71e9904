"""Flags that many commands share, and helpers for declaring and applying flags.

`with_flags` lets a command take its flags as one dataclass, so that commands can share them.
"""

import functools
import inspect
from collections.abc import Callable, Iterable, Mapping, MutableSequence
from dataclasses import MISSING, Field, dataclass, field, fields
from typing import Annotated, Any, ClassVar, get_type_hints

import typer

from swarmpy.cli.flags.parse import duration_s, variables
from swarmpy.cli.output.messages import warn
lazy from swarmpy.cli.output.template import Template


def parse_choice[T](choices: Mapping[str, T], text: str, option: str) -> T:
    """Return the value for `text`. Raises typer.BadParameter, listing the choices."""
    if text not in choices:
        raise typer.BadParameter(f"{text!r} is not one of {', '.join(choices)}", param_hint=option)
    return choices[text]


def merge[T](items: MutableSequence[T], given: Iterable[T], key: Callable[[T], Any]) -> None:
    """Append the items of `given`, replacing existing items that have the same key."""
    for item in given:
        kept = [existing for existing in items if key(existing) != key(item)]
        del items[:]
        items.extend([*kept, item])


def drop[T](items: MutableSequence[T], keys: Iterable[Any], key: Callable[[T], Any]) -> None:
    """Remove the items that have one of `keys`. Missing keys are ignored."""
    for removed_key in keys:
        for existing in [existing for existing in items if key(existing) == removed_key]:
            items.remove(existing)


StringList = list[str]  # Typer does not look inside a `type` alias

ACCEPT_ADD_SUFFIX = {"token_normalize_func": lambda word: word.removesuffix("-add")}
"""Context settings that accept Docker's `-add` suffix: --label-add means --label."""


def repeatable(metavar: str, help_text: str, *names: str) -> Any:
    """Return a repeatable option. Use `empty_list()` as the default of its field."""
    return typer.Option(*names, metavar=metavar, help=f"{help_text} Can be repeated.")


def empty_list() -> Any:
    return field(default_factory=list)


def with_flags(command: Callable[..., None]) -> Callable[..., None]:
    """Wrap `command` so that Typer sees each field of its `flags` dataclass as an option.

    Fields are annotated like Typer parameters: `Annotated[int, typer.Option(...)]`.
    """
    hints = get_type_hints(command, include_extras=True)
    flags_class = hints.pop("flags")
    field_hints = get_type_hints(flags_class, include_extras=True)
    parameters = [
        parameter.replace(annotation=hints[name], kind=inspect.Parameter.KEYWORD_ONLY)
        for name, parameter in inspect.signature(command).parameters.items()
        if name != "flags"
    ]
    options = [
        inspect.Parameter(
            item.name,
            inspect.Parameter.KEYWORD_ONLY,
            annotation=field_hints[item.name],
            default=_default(item),
        )
        for item in fields(flags_class)
    ]

    @functools.wraps(command)
    def wrapper(**values: Any) -> None:
        flags = flags_class(**{item.name: values.pop(item.name) for item in fields(flags_class)})
        command(**values, flags=flags)

    del wrapper.__wrapped__  # otherwise Typer would inspect the wrapped function
    wrapper.__signature__ = inspect.Signature([*parameters, *options])  # type: ignore[attr-defined]
    wrapper.__annotations__ = {item.name: item.annotation for item in [*parameters, *options]}
    return wrapper


def _default(flag: Field[Any]) -> Any:
    if flag.default is not MISSING:
        return flag.default
    if flag.default_factory is not MISSING:
        return flag.default_factory()
    return inspect.Parameter.empty


DEFAULT_TIMEOUT = "10m"


@dataclass(frozen=True)
class Format:
    """An output format: table, JSON, YAML or a template."""

    name: str
    template: Template | None = None

    TABLE: ClassVar[Format]
    JSON: ClassVar[Format]
    YAML: ClassVar[Format]

    def __str__(self) -> str:
        return self.name

    @classmethod
    def parse(cls, text: Format | str) -> Format:
        """Parse the value of --format. Typer also passes the default, which is a Format."""
        known = {str(builtin): builtin for builtin in (cls.TABLE, cls.JSON, cls.YAML)}
        return known.get(str(text)) or cls(str(text), Template.parse(str(text)))


Format.TABLE, Format.JSON, Format.YAML = Format("table"), Format("json"), Format("yaml")


def _format_option(help_text: str, *names: str) -> Any:
    """Return a --format option."""
    return typer.Option(
        "--format", *names, parser=Format.parse, metavar="table|json|yaml|TEMPLATE", help=help_text
    )


FormatOption = Annotated[
    Format, _format_option("Output format, or a template such as '{{.Name}}'.", "-o")
]


@dataclass(frozen=True)
class ListFlags:
    """Flags of commands that list objects."""

    output: FormatOption = Format.TABLE
    quiet: Annotated[bool, typer.Option("--quiet", "-q", help="Only display IDs.")] = False
    filter: Annotated[
        StringList,
        repeatable(
            "KEY=VALUE", "Filter the output (e.g. name=web, label=tier=front).", "--filter", "-f"
        ),
    ] = empty_list()
    no_trunc: Annotated[bool, typer.Option("--no-trunc", hidden=True)] = False
    """Do not truncate columns to fit the terminal."""
    no_resolve: Annotated[bool, typer.Option("--no-resolve", hidden=True)] = False
    """In lists of tasks, show the IDs of services and nodes instead of their names."""


@dataclass(frozen=True)
class InspectFlags:
    """Flags of commands that inspect one object."""

    output: Annotated[
        Format,
        _format_option("Output format, or a template such as '{{.Spec.Name}}'.", "-f", "-o"),
    ] = Format.TABLE
    pretty: Annotated[bool, typer.Option("--pretty", hidden=True)] = False
    """Accepted for Docker compatibility: the default output is already human-readable."""

    def __post_init__(self) -> None:
        if self.pretty and self.output is not Format.TABLE:
            warn("--pretty has no effect with --format")


@dataclass(frozen=True, slots=True)
class WaitFlags:
    """Flags of commands that wait for convergence."""

    detach: Annotated[
        bool,
        typer.Option("--detach", "-d", help="Exit immediately instead of waiting for completion."),
    ] = False
    quiet: Annotated[bool, typer.Option("--quiet", "-q", help="Suppress progress output.")] = False
    timeout: Annotated[
        float,
        typer.Option(
            parser=duration_s,
            metavar="DURATION",
            help="Maximum time to wait. The operation continues after a timeout.",
        ),
    ] = DEFAULT_TIMEOUT  # type: ignore[assignment]  # typer parses defaults as well


YesOption = Annotated[
    bool, typer.Option("--yes", "-y", help="Do not ask for a confirmation. It accepts no risk.")
]
AcceptOption = Annotated[
    list[str] | None,
    typer.Option(
        "--accept",
        metavar="CODE[:OBJECT]",
        help="Go ahead despite this risk, or another finding that would stop the command. Can be "
        "repeated.",
    ),
]
ShowValuesOption = Annotated[
    bool, typer.Option("--show-values", help="Show the values of environment variables.")
]
AllowEmptySecretsOption = Annotated[
    bool, typer.Option("--allow-empty-secrets", help="Allow a secret with content to become empty.")
]


@dataclass(frozen=True, slots=True)
class ProcessFlags:
    """The flags that `service run`, `service exec` and `task exec` share."""

    container: Annotated[
        str,
        typer.Option(
            "--container", "-c", help="Container name, in a pod. Default: the first container."
        ),
    ] = ""
    env: Annotated[
        list[str] | None,
        typer.Option(
            "--env",
            "-e",
            metavar="NAME[=VALUE]",
            help="Set an environment variable; NAME alone passes on yours. Can be repeated.",
        ),
    ] = None
    user: Annotated[str, typer.Option("--user", "-u", help="User name or UID[:GID].")] = ""
    workdir: Annotated[str, typer.Option("--workdir", "-w", help="Working directory.")] = ""

    def environment(self) -> dict[str, str]:
        """Return the variables of --env. Raises typer.BadParameter."""
        return variables(self.env or [])
