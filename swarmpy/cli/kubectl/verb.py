"""The command class for kubectl verbs, which parses flags as kubectl does.

Go accepts -o=json and --watch=true, but typer does not. In addition, a command copied from a
document may have a typographic dash in place of two hyphens.
"""

import re
from collections.abc import Container, Iterable, Iterator
from itertools import islice
from typing import Any

import typer

from swarmpy.cli.context_flag import use_context
from swarmpy.cli.parameters import PlainCommand, hidden_option
from swarmpy.rpc.call_metadata import IMPERSONATE, Impersonation, attached

LONG_DASH = re.compile("^[\\u2010-\\u2015\\u2212](?=[a-z])")
BOOLEAN_VALUES = {"true": True, "false": False, "client": True, "server": True, "none": False}
"""Values that a boolean flag accepts. The last three belong to --dry-run."""
SHORT_WITH_VALUE = re.compile(r"^(-[A-Za-z])=(.*)$", re.DOTALL)


IGNORED_FLAGS = {
    "--chunk-size": True,
    "--disable-compression": False,
    "--field-manager": True,
    "--force-conflicts": False,
    "--grace-period": True,
    "--namespace": True,
    "--overwrite": False,
    "--record": False,
    "--request-timeout": True,
    "--save-config": False,
    "--server-side": False,
    "--short": False,
    "--v": True,
    "--validate": False,
    "-n": True,
    "-v": True,
}
"""kubectl flags that are accepted and ignored unless the verb defines them, because they have no
effect here or request the default behaviour. Flag -> whether it takes a value.
"""


AS, AS_GROUP, CONTEXT = "--as", "--as-group", "--context"


def _store_in_context(ctx: Any, option: Any, value: Any) -> None:
    ctx.meta[option.opts[0]] = value


class Verb(PlainCommand):
    def __init__(self, *args: Any, **kwargs: Any) -> None:
        """Add --context, and the impersonation flags unless the verb has an --as of its own."""
        super().__init__(*args, **kwargs)
        self.params.append(hidden_option([CONTEXT], str, _store_in_context))
        if all(AS not in param.opts for param in self.params):
            self.params += [
                hidden_option([AS], str, _store_in_context),
                hidden_option([AS_GROUP], list[str], _store_in_context),
            ]

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        known = {name: param for param in self.params for name in param.opts}
        switches = {
            name: param for name, param in known.items() if getattr(param, "is_flag", False)
        }
        end = args.index("--") if "--" in args else len(args)
        normalized = list(_normalize_args(args[:end], known, switches))
        return super().parse_args(ctx, [*normalized, *args[end:]])

    def invoke(self, ctx: Any) -> Any:
        """Run the verb, as another user if --as was given."""
        if (context := ctx.meta.get(CONTEXT)) is not None:
            ctx.with_resource(use_context(context))
        # Typer stores None for an option that was not given.
        user, groups = ctx.meta.get(AS) or "", ctx.meta.get(AS_GROUP) or ()
        if not user and not groups:
            return super().invoke(ctx)
        from swarmpy import SyncClient  # noqa: PLC0415  --help needs no gRPC

        with attached(IMPERSONATE, Impersonation(user, tuple(groups)).encode()):
            with SyncClient.connect() as client:
                client.require_impersonation(user)
            return super().invoke(ctx)


def _normalize_args(
    args: Iterable[str], known: Container[str], switches: dict[str, Any]
) -> Iterator[str]:
    """Yield the arguments as typer expects them. The value of a flag is never changed."""
    rest = iter(args)
    for raw_arg in rest:
        arg = LONG_DASH.sub("--", raw_arg)
        if arg != raw_arg:
            _warn(f"{raw_arg} begins with a long dash; treating it as {arg}")
        name, equals, value = arg.partition("=")
        if arg.startswith("-n") and "-n" not in known and len(arg) > len("-n"):
            continue  # -nshop, for a verb whose objects have no namespace
        flag = arg if arg in IGNORED_FLAGS else name
        if flag in IGNORED_FLAGS and flag not in known:
            if flag == "--grace-period":
                _warn("--grace-period has no effect here: each pod keeps its own grace period")
            if IGNORED_FLAGS[flag] and not equals:
                next(rest, "")
        elif equals and name in switches and value in BOOLEAN_VALUES:
            yield from _boolean_flag(name, switches[name], enabled=BOOLEAN_VALUES[value])
        elif short := SHORT_WITH_VALUE.match(arg):
            yield from short.groups()
        else:
            yield arg
            if arg.startswith("-") and arg in known and arg not in switches:
                yield from islice(rest, 1)


def _warn(message: str) -> None:
    from swarmpy.cli.output import render  # noqa: PLC0415  slow to import and rarely needed

    render.warn(message)


def _boolean_flag(name: str, switch: Any, *, enabled: bool) -> list[str]:
    if enabled:
        return [name]
    return list(switch.secondary_opts[:1])


def verb() -> typer.Typer:
    """Return an app for a single verb. Register its command with `cls=Verb`."""
    return typer.Typer(rich_markup_mode=None, pretty_exceptions_enable=False, add_completion=False)
