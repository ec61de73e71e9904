"""The parts of `swarmpy machine` that need no host. tests/e2e/remote runs it against real ones."""

import io
import subprocess
import sys
import tomllib
import zipfile
from types import SimpleNamespace

import pytest

from swarmpy.cli.machine.package import PACKAGE_DIR, WHEEL_NAME, build_wheel
from swarmpy.cli.machine.provision import inspect_host
from swarmpy.cli.machine.upgrade import next_node
from swarmpy.errors import WrongState
from swarmpy.pb.control_pb2 import ListNodesResponse


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("init -- -oProxyCommand=x", "invalid SSH address"),
        ("init root@a;b", "invalid SSH address"),
        ("init root@a/run/x.sock", "without a path"),
        ("init root@a --name default", "built in"),
        ("init root@a root@b", "one host at a time"),
        ("init root@a -- --state-dir=/srv", "--state-dir cannot be used"),
        ("add root@a -- --token x", "--token cannot be used"),
        ("add root@a --role boss", "not one of worker, manager"),
        ("add root@a --wheelhouse /nowhere", "No such file"),
        ("upgrade", "or use --all"),
        ("upgrade root@a --all", "not both"),
        ("upgrade root@a --backup file", "--backup needs --all"),
    ],
)
def test_bad_input_is_refused_before_ssh_runs(run, monkeypatch, words, message):
    monkeypatch.setenv("PATH", "/nowhere")
    result = run("machine", *words.split())
    assert (result.exit_code, message in result.stderr) == (2, True), result.stderr


def test_managers_are_upgraded_first_and_the_current_leader_last_among_them():
    swarm = ListNodesResponse(leader_id="a")
    swarm.nodes.add(id="0")
    for name in "abc":
        swarm.nodes.add(id=name).manager.api_address = name
    assert next_node(swarm, ["0", "a", "b", "c"]).id == "b"
    swarm.leader_id = "c"
    assert next_node(swarm, ["0", "a", "c"]).id == "a"
    assert next_node(swarm, ["0", "c"]).id == "c"
    assert next_node(swarm, ["0"]).id == "0"
    assert next_node(swarm, ["removed"]) is None


def test_the_wheel_leaves_out_build_products_and_hidden_files(tmp_path):
    package = tmp_path / "swarmpy"
    for name in ("a.py", "a.so", ".env", "__pycache__/a.pyc", "b/page.html"):
        (package / name).parent.mkdir(parents=True, exist_ok=True)
        (package / name).touch()
    wheel = zipfile.ZipFile(io.BytesIO(build_wheel(package)))
    sources = [name for name in wheel.namelist() if ".dist-info/" not in name]
    assert sources == ["swarmpy/a.py", "swarmpy/b/page.html"]
    [metadata] = [wheel.read(name) for name in wheel.namelist() if name.endswith("METADATA")]
    assert b"Requires-Dist: grpcio" in metadata
    assert b"pytest" not in metadata


@pytest.mark.slow
def test_pip_installs_the_wheel_with_the_projects_entry_point(tmp_path):
    (tmp_path / WHEEL_NAME).write_bytes(build_wheel())
    options = ["-q", "--no-deps", "--no-index", "--no-compile", "--target", tmp_path / "site"]
    subprocess.run(
        [sys.executable, "-m", "pip", "install", *options, tmp_path / WHEEL_NAME], check=True
    )
    project = tomllib.loads((PACKAGE_DIR.parent / "pyproject.toml").read_text())["project"]
    module, function = project["scripts"]["swarmpy"].split(":")
    assert f"from {module} import {function}" in (tmp_path / "site/bin/swarmpy").read_text()


def test_leftover_state_without_the_command_is_refused_with_a_remedy(tmp_path):
    def run(script):
        return subprocess.check_output(["/bin/sh", "-c", script], env={"PATH": tmp_path}, text=True)

    facts = SimpleNamespace(node="a node")
    host = SimpleNamespace(facts=lambda: facts, run=run, address=SimpleNamespace(host="a"))
    with pytest.raises(WrongState, match="/var/lib/swarmpy") as caught:
        inspect_host(host)
    assert "install.sh" in caught.value.remedy
    (tmp_path / "swarmpy").touch(0o755)
    assert inspect_host(host) is facts
