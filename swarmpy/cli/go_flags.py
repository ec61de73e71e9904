"""The command class that accepts the flag syntax of the docker CLI.

Go's pflag accepts `--detach=false`, `-d=false` and `-e=KEY=VALUE`, which Typer does not, so the
arguments are rewritten before Typer parses them.
"""

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from typing import Any

import typer
from typer.core import TyperOption

from swarmpy.cli.output.messages import warn
from swarmpy.cli.parameters import PlainCommand

BOOLEANS = {
    **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False"), False),
}
"""The spellings that Go's strconv.ParseBool accepts."""

COMMAND_METAVAR = "[-- COMMAND...]"
"""Marks the last argument of a command as the command line of a container."""


@dataclass(frozen=True, slots=True)
class _Flag:
    """One use of an option."""

    name: str
    option: TyperOption
    value: str | None


class _Options:
    """Looks up the options of a command by any of their names."""

    def __init__(self, params: Sequence[Any], ctx: Any) -> None:
        self._normalize = ctx.token_normalize_func or str
        self.by_name = {
            self._normalize(name): param
            for param in params
            if isinstance(param, TyperOption)
            for name in (*param.opts, *param.secondary_opts)
        }

    def read(self, word: str) -> list[_Flag] | None:
        """Return the flags in a word such as `--env=A` or `-qd=false`; None if one is unknown."""
        if word.startswith("--"):
            name, equals, value = word.partition("=")
            option = self.by_name.get(self._normalize(name))
            return [_Flag(name, option, value if equals else None)] if option else None
        flags: list[_Flag] = []
        for position, letter in enumerate(word[1:], 2):
            option, rest = self.by_name.get(f"-{letter}"), word[position:]
            if option is None:
                return None
            if rest.startswith("=") or (rest and not option.is_flag):
                return [*flags, _Flag(f"-{letter}", option, rest.removeprefix("="))]
            flags.append(_Flag(f"-{letter}", option, None))
        return flags


class DockerCommand(PlainCommand):
    """A command that parses flags as the docker CLI does."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        if ctx.resilient_parsing:
            return super().parse_args(ctx, args)
        return super().parse_args(ctx, self._rewrite(ctx, args))

    def _rewrite(self, ctx: Any, args: list[str]) -> list[str]:
        options = _Options(self.get_params(ctx), ctx)
        arguments = [param for param in self.params if not isinstance(param, TyperOption)]
        has_command = bool(arguments) and arguments[-1].metavar == COMMAND_METAVAR
        flags: list[_Flag] = []
        positional: list[str] = []
        rest = deque(args)
        while rest and rest[0] != "--":
            is_after_image = has_command and len(positional) == len(arguments) - 1
            if is_after_image and _is_container_command(list(rest), options, bool(flags)):
                rest.appendleft("--")
            elif not _is_option(rest[0]):
                if not ctx.allow_interspersed_args:
                    break
                positional.append(rest.popleft())
            elif (found := options.read(rest[0])) is None:
                break  # Typer reports it
            else:
                last = found[-1]
                needs_value = last.value is None and not last.option.is_flag
                if needs_value and len(rest) == 1:
                    break  # Typer reports it
                rest.popleft()
                if needs_value:
                    found[-1] = _Flag(last.name, last.option, rest.popleft())
                if has_command and len(positional) >= len(arguments):
                    warn(
                        f"{last.name} is read as a flag of swarmpy; to pass it to the container, "
                        "put -- before the command"
                    )
                flags += found
        return [*_typer_words(flags, ctx), *positional, *rest]


def _is_option(word: str) -> bool:
    return word.startswith("-") and word != "-"


def _is_container_command(words: list[str], options: _Options, follows_flags: bool) -> bool:
    """Return whether all the words after the image belong to the container.

    In Docker they always do. SwarmPy also accepts its own flags there, so they do only if they
    cannot be read as such.
    """
    own = words[: words.index("--")] if "--" in words else words
    if _is_option(own[0]):
        name = own[0].partition("=")[0]
        is_typo = bool(get_close_matches(name, options.by_name, n=1, cutoff=0.85))
        return follows_flags and options.read(own[0]) is None and not is_typo
    remaining = iter(own)
    for word in filter(_is_option, remaining):
        found = options.read(word)
        if found is None:
            return True
        needs_value = found[-1].value is None and not found[-1].option.is_flag
        if needs_value and next(remaining, None) is None:
            return True
    return False


def _typer_words(flags: list[_Flag], ctx: Any) -> list[str]:
    """Return the flags in Typer's syntax. The last use of a boolean flag wins."""
    words: list[str] = []
    switches: dict[str | None, list[str]] = {}
    for flag in flags:
        option = flag.option
        if not option.is_flag:
            if flag.value == "" and option.default == "":
                warn(f"{flag.name} is ignored because its value is empty")
            words += [flag.name, flag.value or ""]
            continue
        enabled = True if flag.value is None else BOOLEANS.get(flag.value)
        if enabled is None:
            raise typer.BadParameter(
                f"invalid boolean {flag.value!r}: expected true or false", ctx, param_hint=flag.name
            )
        opposite = option.opts if flag.name in option.secondary_opts else option.secondary_opts
        switches[option.name] = [flag.name] if enabled else list(opposite[:1])
    return [*(word for switch in switches.values() for word in switch), *words]
