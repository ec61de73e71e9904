"""The parts of `swarmpy machine` that need no host. tests/e2e/remote runs it against real ones."""

import io
import subprocess
import sys
import tarfile
import tomllib
import zipfile
from types import SimpleNamespace

import pytest

from swarmpy.cli.machine.package import PACKAGE_DIR, WHEEL_NAME, Package, build_wheel
from swarmpy.cli.machine.provision import inspect_host
from swarmpy.cli.machine.python_archive import PythonArchive
from swarmpy.cli.machine.upgrade import next_node
from swarmpy.errors import InvalidInput, WrongState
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
        ("add root@a --python-archive /nowhere", "No such file"),
        ("upgrade --all --python-archive /etc/passwd", "not a .tar.gz file"),
        ("upgrade", "or use --all"),
        ("upgrade root@a --all", "not both"),
        ("upgrade root@a --backup file", "--backup needs --all"),
    ],
)
def test_bad_input_is_refused_before_ssh_runs(run, monkeypatch, words, message):
    monkeypatch.setenv("PATH", "/nowhere")
    result = run("machine", *words.split())
    assert (result.exit_code, message in result.stderr) == (2, True), result.stderr


@pytest.mark.parametrize(("abis", "is_refused"), [([311], True), ([311, 315], False), ([], False)])
def test_a_wheelhouse_for_an_older_python_is_refused(run, monkeypatch, tmp_path, abis, is_refused):
    for tag in ("py3-none", "cp39-abi3", *(f"cp{abi}-cp{abi}" for abi in abis)):
        (tmp_path / f"package-1.0-{tag}-linux_x86_64.whl").touch()
    if is_refused:
        monkeypatch.setenv("PATH", "/nowhere")
        result = run("machine", "add", "root@a", "--wheelhouse", str(tmp_path))
        assert (result.exit_code, "wheels for Python 3.11" in result.stderr) == (2, True)
    else:
        assert len(Package.build(tmp_path, None).dependencies) == len(abis) + 2


ARM64 = b"\x7fELF".ljust(18, b"\0") + (183).to_bytes(2, "little")


def python_archive(directory, name="python/bin/python3.15", program=ARM64):
    (directory / "program").write_bytes(program)
    with tarfile.open(directory / "python.tar.gz", "w:gz") as archive:
        archive.add(directory / "program", name)
    return directory / "python.tar.gz"


@pytest.mark.parametrize(
    ("content", "problem"),
    [
        ({"name": "python/bin/python3.14"}, "contains Python 3.14"),
        ({"name": "Python-3.15.3/configure"}, "does not contain python/bin/"),
        ({"program": b"\xcf\xfa\xed\xfe"}, "not for Linux"),
    ],
)
def test_an_archive_without_a_suitable_python_is_refused(tmp_path, content, problem):
    with pytest.raises(InvalidInput, match=problem):
        PythonArchive.read(python_archive(tmp_path, **content))


def test_a_truncated_archive_is_refused(tmp_path):
    path = python_archive(tmp_path)
    whole = path.read_bytes()
    for size in range(len(whole)):
        path.write_bytes(whole[:size])
        with pytest.raises(InvalidInput, match="damaged"):
            PythonArchive.read(path)


def test_an_archive_is_refused_for_a_host_of_another_architecture(tmp_path):
    def host(architecture):
        return SimpleNamespace(run=lambda _: f"{architecture}\n", address=SimpleNamespace(host="a"))

    archive = PythonArchive.read(python_archive(tmp_path))
    archive.check_host(host("aarch64"))
    with pytest.raises(InvalidInput, match="is for aarch64, and a is x86_64"):
        archive.check_host(host("x86_64"))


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
