"""Start-up time is mostly import time, so common commands must not load what they do not use."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from swarmpy.cli.main import COMMANDS
from swarmpy.client.watch.cache import TABLE_OF
from swarmpy.store.tables import SCHEMAS
from tests.cli.conftest import Run

PROGRAM = """
import atexit, pathlib, sys
path = pathlib.Path(sys.argv.pop(1))
atexit.register(lambda: path.write_text(" ".join(sys.modules)))
from swarmpy.cli.main import app
app(prog_name="swarmpy")
"""
NOT_FOR_LISTINGS = (
    "cryptography", "docker", "rich", "structlog", "yaml", "re2",
    "swarmpy.cli.flags.service", "swarmpy.core.model.actions", "swarmpy.core.validation",
    "swarmpy.daemon.settings", "swarmpy.interfaces", "swarmpy.kubernetes.decode.kinds",
    "swarmpy.manager", "swarmpy.manifest.load", "swarmpy.runtime", "swarmpy.store",
    "swarmpy.core.container.templates.template", "swarmpy.core.dns", "swarmpy.manifest.reader",
    "swarmpy.dashboard", "swarmpy.core.network.routing", "swarmpy.core.container.images",
    "swarmpy.core.storage", "swarmpy.cli.output.log_order", "swarmpy.cli.output.terminal",
)  # fmt: skip
NOT_FOR_HELP = (*NOT_FOR_LISTINGS, "asyncio", "google", "grpc", "swarmpy.core")


def run_cli(tmp_path: Path, *args: str, **environment: str) -> tuple[str, set[str]]:
    """Return the command's output and the modules that it loaded."""
    modules = tmp_path / "modules"
    output = subprocess.check_output(
        [sys.executable, "-c", PROGRAM, modules, *args], env=os.environ | environment, text=True
    )
    return output, set(modules.read_text().split())


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("service ls", "web"),
        ("service ps web", "NAME"),
        ("stack ls", "NAME"),
        ("get deploy", "web"),
    ],
)
def test_a_listing_loads_only_what_it_needs(
    run: Run, tmp_path: Path, command: str, expected: str
) -> None:
    assert run("service", "create", "-d", "--name", "web", "nginx").exit_code == 0
    output, modules = run_cli(tmp_path, *command.split())
    assert expected in output
    assert modules.intersection(NOT_FOR_LISTINGS) == set()


def test_help_loads_no_command(tmp_path: Path) -> None:
    output, modules = run_cli(tmp_path, "--help")
    assert "Manage services." in output
    assert modules.intersection(NOT_FOR_HELP) == set()


@pytest.mark.parametrize(
    ("word", "expected"), [("", list(COMMANDS)), ("serv", ["service"]), ("--ver", ["--version"])]
)
def test_completion_loads_no_command(tmp_path: Path, word: str, expected: list[str]) -> None:
    output, modules = run_cli(
        tmp_path, _SWARMPY_COMPLETE="complete_bash", COMP_WORDS=f"swarmpy {word}", COMP_CWORD="1"
    )
    assert output.split() == expected
    assert modules.intersection(NOT_FOR_HELP) == set()


def test_a_misspelled_subcommand_suggests_one_that_is_loaded_on_demand(run: Run) -> None:
    assert "Did you mean 'create'" in run("service", "craete").stderr


def test_the_client_names_tables_as_the_store_does() -> None:
    assert {schema.row: schema.name for schema in SCHEMAS} == TABLE_OF
