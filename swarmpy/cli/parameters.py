"""Options and arguments that Typer's public interface cannot express."""

from collections.abc import Callable, Sequence
from typing import Any

from typer._click.core import Command
from typer._coercion import RuntimeParam, build_runtime_param, resolve_type_descriptor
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


class _LateValidator(RuntimeParam):
    """Takes plain text and defaults by itself, and passes every other value to Typer."""

    def _coerce_value(self, value: Any, param: Any, ctx: Any) -> Any:
        descriptor, parser = param.type_descriptor, self.parameter_info.parser
        if parser is None and self.annotation is str and _is_plain_text(value):
            return value
        if parser is None and self.annotation == list[str] and all(map(_is_plain_text, value)):
            return list(value)
        is_simple = isinstance(self.annotation, type) and not descriptor.is_path
        if is_simple and value == param.default:
            return (parser or self.annotation)(value)
        return build_runtime_param(descriptor).coerce(value, param, ctx)


def _is_plain_text(value: object) -> bool:
    return type(value) is str and value.isascii()


class LateValidation(Command):
    """A command or group that loads Typer's validators only for a value that needs one.

    They import Pydantic, which makes a listing take half as long again.
    """

    def get_params(self, ctx: Any) -> list[Any]:
        params: list[Any] = super().get_params(ctx)
        for param in params:
            descriptor = param.type_descriptor
            validator = _LateValidator(descriptor.parameter_info, descriptor.validation_annotation)
            param._runtime_param = validator  # noqa: SLF001  Typer has no setting for it
        return params


class PlainCommand(LateValidation, TyperCommand):
    """A command whose help shows each argument as its metavar spells it."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        for param in self.params:
            if isinstance(param, TyperArgument):
                param.__class__ = _PlainArgument  # Typer takes no class for an argument
