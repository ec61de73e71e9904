"""Common values skip Typer's validators, which are slow to import, and get the same result."""

import os
import subprocess
import sys

import pytest
import typer.main
from typer._coercion import build_runtime_param

from swarmpy.cli.main import COMMANDS, app


def with_subcommands(command, parent, name):
    ctx = command.context_class(command, parent=parent, info_name=name)
    yield command, ctx
    for child in command.list_commands(ctx) if hasattr(command, "list_commands") else ():
        yield from with_subcommands(command.get_command(ctx, child), ctx, child)


def outcome(validator, value, param, ctx):
    try:
        result = validator.coerce(value, param, ctx)
    except typer.BadParameter as error:
        return type(error), str(error)
    return type(result), result


def test_every_parameter_takes_its_default_and_text_as_typer_does():
    commands = list(with_subcommands(typer.main.get_command(app), None, "swarmpy"))
    assert len(commands) > len(COMMANDS)
    for command, ctx in commands:
        for param in command.get_params(ctx):
            descriptor = param.type_descriptor
            values = [param.default]
            if descriptor.item_type is str:
                texts = ("", " web=1 ", "caf\udce9")
                values += ((text,) if descriptor.is_variadic else text for text in texts)
            validators = (param.get_runtime_param(), build_runtime_param(descriptor))
            for value in values:
                own, typers = (outcome(one, value, param, ctx) for one in validators)
                assert own == typers, (ctx.command_path, param.name, value)


@pytest.mark.parametrize("line", ["service ls", "get pods -n shop", "status", "stack deploy shop"])
def test_a_common_command_does_not_import_pydantic(line, tmp_path):
    (tmp_path / "compose.yaml").write_text("services: {web: {image: web}}")
    program = [sys.executable, "-X", "importtime", "-c", "import swarmpy.cli.main as m; m.main()"]
    variables = {"HOME": str(tmp_path), "SWARMPY_HOST": f"unix://{tmp_path}/absent"}
    result = subprocess.run(
        [*program, *line.split()],
        env=os.environ | variables,
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )
    assert (result.returncode, "absent" in result.stderr) == (1, True)
    assert "typer.core" in result.stderr
    assert "pydantic" not in result.stderr
