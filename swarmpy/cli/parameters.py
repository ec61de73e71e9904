"""Options and arguments that Typer's public interface cannot express."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from typer._coercion import resolve_type_descriptor
from typer.core import TyperArgument, TyperCommand, TyperOption
from typer.models import OptionInfo


def hidden_option(
    names: Sequence[str], kind: type, callback: Callable[[Any, Any, Any], None]
) -> TyperOption:
    """Return an option whose value goes only to `callback`. `kind` is bool, str or list[str]."""
    descriptor = resolve_type_descriptor(kind, OptionInfo())
    return TyperOption(
        param_decls=list(names),
        type_descriptor=descriptor,
        is_flag=kind is bool or None,
        default=False if kind is bool else None,
        multiple=descriptor.is_variadic,
        hidden=True,
        expose_value=False,
        callback=callback,
    )


class _PlainArgument(TyperArgument):
    """Typer would show `[NODE...]` as `[[NODE...]]...`, and add its Python type."""

    def get_usage_pieces(self, ctx: Any) -> list[str]:
        if self.metavar is None:
            return super().get_usage_pieces(ctx)
        if self.metavar.startswith("["):
            return [self.metavar]
        return [f"{{{self.metavar}}}" if self.required else f"[{self.metavar}]"]

    def display_type_rich(self, ctx: Any) -> str | None:
        return super().display_type_rich(ctx) if self.type_descriptor.is_choice else None


class PlainCommand(TyperCommand):
    """A command whose help shows each argument as its metavar spells it."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        for param in self.params:
            if isinstance(param, TyperArgument):
                param.__class__ = _PlainArgument  # Typer takes no class for an argument
