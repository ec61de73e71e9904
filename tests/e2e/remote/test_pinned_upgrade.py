"""`swarmpy machine upgrade` pins the dependencies on a host whose own installer does not."""

from importlib.metadata import version

import pytest

from swarmpy import __version__
from tests.e2e.paths import REPO_ROOT
from tests.e2e.remote import ssh_hosts
from tests.e2e.upgrade.test_pinned_install import NEWEST, offer_newer_dependency, wheel_without_pins

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]

SHOW_VERSION = "from importlib.metadata import version; print(version('cronsim'))"


def test_a_host_with_an_older_installer_gets_the_pinned_versions(make_hosts):
    host, client = make_hosts(2)
    laptop = ssh_hosts.set_up([host], client, 80)
    offer_newer_dependency(client.root / "wheels")
    install = f"{REPO_ROOT}/install.sh --no-apt --no-compile {wheel_without_pins(client.root)}"
    client.exec("ssh", "root@h1", install, timeout_s=ssh_hosts.COMMAND_S)
    show = ("/opt/swarmpy/current/bin/python", "-c", SHOW_VERSION)
    assert host.exec(*show).strip() == NEWEST

    upgrade = ("machine", "upgrade", "root@h1", "--no-compile")
    assert f"swarmpy is now {__version__}" in laptop.swarmpy(*upgrade).stderr
    assert host.exec(*show).strip() == version("cronsim")
    assert f"SwarmPy {__version__} is already installed" in laptop.swarmpy(*upgrade).stderr
