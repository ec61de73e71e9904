"""install.sh, `swarmpy upgrade` and `swarmpy uninstall` with real installations and a real node."""

import json
import shutil
import sys
from pathlib import Path

import pytest

from swarmpy import __version__
from swarmpy.cli.machine.package import WHEEL_NAME, build_wheel
from swarmpy.daemon.install.layout import running_environments
from tests.e2e.cluster import until
from tests.e2e.upgrade.installer import (
    SITE_PACKAGES,
    InstalledHost,
    copy_checkout,
    edit,
    write_wheel,
)
from tests.release.checkout import FIRST, environment_for, release_tree

pytestmark = pytest.mark.timeout(600)

NEXT = "{}.{}.99".format(*__version__.split("."))
FAULTS = """
def main() -> int:
    import threading
    fault = Path(sys.argv[1]).with_name("fault")
    if fault.exists():
        raise RuntimeError("this version is broken")

    def crash_on_request():
        while not fault.exists():
            threading.Event().wait(0.1)
        os._exit(1)

    threading.Thread(target=crash_on_request, daemon=True).start()
"""
"""While the file `fault` exists, a daemon with this code crashes."""
ENTRY_POINT = "from swarmpy.cli.main import main\nmain()\n"


def node_version(host):
    [node] = json.loads(host.swarmpy("node", "ls", "--format", "json"))
    return node["description"]["swarmpy_version"]


def faulty_repository(host):
    source = copy_checkout(host.root / "next", NEXT)
    edit(source / "swarmpy" / "daemon" / "__main__.py", "\ndef main() -> int:\n", FAULTS)
    git = ["git", "-C", source, "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for arguments in (["init"], ["add", "."], ["commit", "-m", "Next"], ["tag", "next"]):
        host.run(*git, *arguments)
    return f"file://{source}@next"


def leave_and_uninstall(host):
    assert "is a member of a swarm" in host.swarmpy("uninstall", code=1)
    assert "in use by these processes" in host.run(
        "env", "-u", "SWARMPY_HOST", host.command, "uninstall", code=1
    )
    host.swarmpy("leave", "--force", "--state-dir", host.state_dir)
    versions = host.prefix / "versions"
    until(
        lambda: not any(path.parent == versions for path in running_environments().values()),
        30,
        "the node's processes exit",
    )
    output = host.swarmpy("uninstall")
    assert not [path for path in (host.root / "local").rglob("*") if not path.is_dir()]
    assert not versions.exists()
    return output


def test_a_broken_version_is_rolled_back_and_a_working_one_is_kept(swarm):
    host = InstalledHost(swarm)
    checkout = copy_checkout(host.root / "checkout")
    host.run(checkout / "install.sh", *host.install_flags())
    script = host.root / "local/share/bash-completion/completions/swarmpy"
    complete = "COMP_WORDS=(swarmpy upg) COMP_CWORD=1; _swarmpy_completion swarmpy; echo $COMPREPLY"
    assert host.run("bash", "-c", f". {script}; {complete}") == "upgrade\n"
    host.swarmpy("init", *swarm.flags(1))
    swarm.deploy(1, "canary")
    tasks = swarm.task_pids(1)

    fault, source = host.root / "fault", faulty_repository(host)
    fault.touch()
    output = host.swarmpy("upgrade", "--no-compile", source, code=4)
    assert "RuntimeError: this version is broken" in output
    assert f"the node runs {__version__} again" in output
    assert host.swarmpy("version").strip() == node_version(host) == __version__
    assert "this version is broken" in host.swarmpy("daemon", "logs")

    fault.unlink()
    with host.started("upgrade", "--monitor", "2m", NEXT) as upgrade:
        assert any("stays healthy" in line for line in upgrade.stdout)
        assert "another command is changing" in host.swarmpy("upgrade", code=6)
        fault.touch()
        assert "the daemon exited after it had become ready" in upgrade.stdout.read()
    assert upgrade.returncode == 4
    assert node_version(host) == __version__

    fault.unlink()
    assert f"runs {NEXT} (was {__version__})" in host.swarmpy("upgrade", "--monitor", "1s", NEXT)
    assert host.swarmpy("version").strip() == node_version(host) == NEXT
    assert host.versions() == sorted([__version__, NEXT])
    assert len(tasks) == 1
    assert swarm.task_pids(1) == tasks

    leave_and_uninstall(host)
    assert not host.prefix.exists()


def test_a_stopped_node_of_the_first_release_is_moved_to_the_new_layout_and_uninstalled(swarm):
    host = InstalledHost(swarm)
    # That release's instructions made the prefix itself a virtual environment.
    host.run(Path(sys.executable).resolve(), "-m", "venv", "--without-pip", host.prefix)
    [packages] = host.prefix.glob("lib/*/site-packages")
    shutil.copytree(release_tree(FIRST) / "swarmpy", packages / "swarmpy")
    (packages / "dependencies.pth").write_text(SITE_PACKAGES)
    old_command = host.prefix / "bin" / "swarmpy"
    old_command.write_text(f"#!{host.prefix}/bin/python3\n{ENTRY_POINT}")
    old_command.chmod(0o755)
    host.command.parent.mkdir(parents=True)
    host.command.symlink_to(old_command)
    host.run("env", "-C", "/", host.command, "init", *swarm.flags(1))
    current, swarm.environment = swarm.environment, environment_for(release_tree(FIRST))
    swarm.deploy(1, "canary")
    swarm.environment = current
    tasks = swarm.task_pids(1)

    checkout = copy_checkout(host.root / "checkout")
    host.run(checkout / "install.sh", *host.install_flags())
    assert "this node runs 0.1.0" in host.swarmpy("upgrade", code=1)
    host.swarmpy("stop", "--state-dir", host.state_dir)
    assert f"runs {__version__}" in host.swarmpy("upgrade", "--force", "--monitor", "1s")
    assert node_version(host) == __version__
    assert len(tasks) == 1
    assert swarm.task_pids(1) == tasks

    assert f"kept {host.prefix}" in leave_and_uninstall(host)
    assert (host.prefix / "bin" / "swarmpy").exists()


def test_builds_are_installed_once_and_a_broken_one_leaves_nothing(swarm):
    host = InstalledHost(swarm)
    checkout = copy_checkout(host.root / "checkout")
    host.run(sys.executable, "-m", "pip", "wheel", "--no-deps", "-w", host.root, checkout)
    [wheel] = host.root.glob("swarmpy-*.whl")
    script = (checkout / "install.sh").read_text()
    host.run("sh", "-s", "--", *host.install_flags(), wheel, stdin=script)
    assert "already installed" in host.run(checkout / "install.sh", *host.install_flags())

    other = write_wheel(host.root, "other", "1.0", {})
    assert "is not a package of SwarmPy" in host.swarmpy("upgrade", other, code=2)
    edit(checkout / "swarmpy" / "cli" / "main.py", "import typer\n", "import missing\n")
    assert "does not start" in host.swarmpy("upgrade", "--no-compile", checkout, code=1)
    assert host.versions() == [__version__]

    edit(checkout / "swarmpy" / "cli" / "main.py", "import missing\n", "import typer  # new\n")
    assert "there is no node" in host.swarmpy("upgrade", "--no-compile", checkout)
    first, second = host.versions()
    assert second.startswith(f"{first}+")
    assert host.command.resolve().parents[1].name == second


def test_the_same_package_with_another_python_is_another_build(swarm):
    host = InstalledHost(swarm)
    wheel = host.root / WHEEL_NAME
    wheel.write_bytes(build_wheel())
    first = Path(sys.executable).resolve()
    host.run(first, "-m", "venv", "--copies", "--without-pip", host.root / "other")
    for python in (first, host.root / "other/bin/python3.15", first):
        output = host.run("./install.sh", *host.install_flags(), "--python", python, wheel)
    assert f"already installed in {host.prefix}/versions/{__version__}\n" in output
    assert len(host.versions()) == 2
