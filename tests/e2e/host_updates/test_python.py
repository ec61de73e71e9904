"""A distribution upgrade removes the Python of an installation, and the unit repairs it."""

import sys
from pathlib import Path

import pytest

from swarmpy import __version__
from tests.e2e.cluster import until
from tests.e2e.control_plane.test_systemd import UNIT
from tests.e2e.host_updates.site import copy_into, deploy_process, serves
from tests.e2e.paths import REPO_ROOT
from tests.e2e.systemd_box import systemd_box
from tests.e2e.upgrade.installer import copy_checkout, offline_pip
from tests.release.checkout import LATEST, RELEASES, release_tree

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1200)]

WAIT_S = 240
OLD_PYTHON = "/srv/old/python3"
INSTALLATION = f"/opt/swarmpy/versions/{__version__}"
REPAIR_PROCESSES = r"(repair|install)\.sh|/pip/"


def upgrade_from_the_release(box, files):
    """The release's installer writes repair.sh if its Python is new enough for this version."""
    copy_checkout(files / "checkout")
    variables = offline_pip(files, release_tree(LATEST))
    copy_into(box, str(files), "tar", "cC", files, ".")
    copy_into(box, "/srv/release", "git", "-C", REPO_ROOT, "archive", RELEASES[LATEST])
    settings = "".join(f'Environment="{name}={value}"\n' for name, value in variables.items())
    box.run("mkdir", f"/etc/systemd/system/{UNIT}.d")
    box.write(f"/etc/systemd/system/{UNIT}.d/pip.conf", f"[Service]\n{settings}")
    python = str(Path(sys.executable).resolve())
    box.run("install", "-D", python, OLD_PYTHON)
    # The repair takes the system's Python, and the offline packages work only with this version.
    box.run("ln", "-sf", python, "/usr/bin/python3")
    flags = ("--python", OLD_PYTHON, "--no-apt", "--no-compile")
    box.run("sh", "/srv/release/install.sh", *flags, **variables)
    box.run("swarmpy", "init", "--runtime", "process")
    unit = box.run("cat", f"/etc/systemd/system/{UNIT}").stdout
    box.run("swarmpy", "upgrade", "--no-compile", "--monitor=1s", f"{files}/checkout", **variables)
    box.write(f"/etc/systemd/system/{UNIT}", unit.replace(LATEST, __version__))


def listing(box, directory):
    argv = ("find", directory, "!", "-type", "d", "-printf", r"%p %i %T@\n")
    return set(box.run(*argv).stdout.splitlines())


def has_logged(box, text):
    return text in box.run("journalctl", "-b", "-u", UNIT, "-o", "cat").stdout


def test_the_site_returns_after_a_failed_and_an_interrupted_repair(tmp_path):
    files = tmp_path / "files"
    with systemd_box(tmp_path / "box") as box:
        upgrade_from_the_release(box, files)
        deploy_process(box)
        box.run("rm", OLD_PYTHON)
        box.run("mv", f"{files}/wheels", f"{files}/unreachable")
        box.reboot()
        before, installed = listing(box, "/opt/swarmpy"), listing(box, INSTALLATION)
        assert not serves(box)

        for delay_s in (15, 30):
            message = f"the next attempt is in {delay_s} s"
            until(lambda text=message: has_logged(box, text), WAIT_S, "the repair fails")
        box.run("systemctl", "stop", UNIT)
        assert listing(box, "/opt/swarmpy") == before

        box.run("mv", f"{files}/unreachable", f"{files}/wheels")
        for interruption in (["stop"], ["kill", "--signal=KILL"]):
            box.run("systemctl", "start", "--no-block", UNIT)
            until(lambda: box.pids(r"pip.* install .*\.whl"), WAIT_S, "the repair installs")
            repair = box.pids(REPAIR_PROCESSES)
            box.run("systemctl", *interruption, UNIT)
            until(lambda old=repair: not old & box.pids(REPAIR_PROCESSES), WAIT_S, "it has ended")
            assert listing(box, INSTALLATION) == installed

        until(lambda: serves(box), WAIT_S, "the site serves")
        assert box.run("swarmpy", "version").stdout.strip() == __version__
        assert box.run("ls", "-A", "/opt/swarmpy").stdout.split() == [
            "current",
            "links",
            "versions",
        ]
        box.run("swarmpy", "restart")
        assert serves(box)
