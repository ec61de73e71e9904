"""The client commands and the SDK import nothing that needs Linux.

This blocks those modules on Linux. It does not replace a run on macOS or Windows.
"""

import os
import subprocess
import sys
import tomllib

import pytest
from packaging.requirements import Requirement

from tests.e2e.paths import REPO_ROOT

pytestmark = pytest.mark.slow

BLOCK = """
import asyncio, getpass, os, pathlib, shutil, subprocess, sys, tarfile  # they check for themselves
blocked = "fcntl grp pty pwd resource syslog termios tty pyroute2 ngh2 psutil re2"
blocked += " swarmpy.system.linux"
sys.modules.update(dict.fromkeys(blocked.split()))
del os.fork, os.getuid, os.geteuid
import select, signal
del select.epoll, os.O_PATH, signal.SIGKILL, signal.SIGHUP, signal.SIGUSR1
import selectors
selectors.DefaultSelector = selectors.SelectSelector
"""
IMPORT_ALL = """
import importlib, pkgutil
import swarmpy.client
from swarmpy.cli.context_flag import HOST_COMMANDS
from swarmpy.cli.kubectl import VERBS, KubectlGroup
from swarmpy.cli.lazy import load_command
from swarmpy.cli.main import COMMANDS, RootGroup

for module in pkgutil.walk_packages(swarmpy.client.__path__, "swarmpy.client."):
    importlib.import_module(module.name)
commands = [load_command(RootGroup.packages, name) for name in COMMANDS.keys() - HOST_COMMANDS]
commands += [load_command(KubectlGroup.packages, name) for name in VERBS]
for command in commands:
    if hasattr(command, "list_commands"):
        command.list_commands(None)  # loads the remaining subcommands
importlib.import_module("swarmpy.cli.local.api_proxy")
print(len(commands))
"""
RUN = """
import zoneinfo  # finds its configuration by the real platform
from swarmpy.cli.main import main
sys.platform = "darwin"
os.geteuid = lambda: 501
main()
"""


def python(program, *args, **environment):
    return subprocess.run(
        [sys.executable, "-c", BLOCK + program, *args],
        env=os.environ | environment,
        capture_output=True,
        text=True,
        check=False,
    )


def test_every_client_command_and_the_sdk_can_be_imported():
    result = python(IMPORT_ALL)
    assert result.returncode == 0, result.stderr
    assert int(result.stdout) > 50


@pytest.mark.parametrize(
    "command",
    [
        "node ls",
        "stack deploy -d -c {root}/compose-examples/hello.yaml hello",
        "describe node m1",
    ],
)
def test_commands_run_without_those_modules(run, command):
    result = python(RUN, *command.format(root=REPO_ROOT).split())
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize(("pattern", "exit_code"), [("/a.*", 0), ("/(?=a)", 2)])
def test_the_manager_checks_patterns_for_a_client_without_re2(run, tmp_path, pattern, exit_code):
    route = f"{{host: a.example, port: 80, path_match: regex, path: '{pattern}'}}"
    file = tmp_path / "compose.yaml"
    file.write_text(f"services: {{web: {{image: web, x-swarmpy: {{ingress: {route}}}}}}}")
    result = python(RUN, "stack", "deploy", "-d", "-c", str(file), "shop")
    assert (result.returncode, "RE2" in result.stderr) == (exit_code, bool(exit_code))


def test_a_command_for_this_host_explains_that_it_needs_linux():
    result = python(RUN, "init")
    assert result.returncode == 1
    assert "nodes need Linux" in result.stderr
    assert "swarmpy machine init" in result.stderr


@pytest.mark.parametrize("platform", ["darwin", "win32"])
def test_dependencies_that_only_nodes_can_use_are_installed_only_on_linux(platform):
    project = tomllib.loads((REPO_ROOT / "pyproject.toml").read_text())["project"]
    skipped = {
        requirement.name
        for requirement in map(Requirement, project["dependencies"])
        if requirement.marker and not requirement.marker.evaluate({"sys_platform": platform})
    }
    assert skipped >= {"pyroute2", "ngh2"}
