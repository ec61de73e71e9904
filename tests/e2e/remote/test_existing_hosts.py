"""`swarmpy machine` on a host whose setup fails, and on a node that pip has installed."""

import json

import pytest

from swarmpy import __version__
from tests.e2e.remote import ssh_hosts
from tests.e2e.upgrade.installer import SITE_PACKAGES, write_wheel
from tests.release.checkout import LATEST, release_tree

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(600)]

INSTALL_RELEASE = """
set -eu
python3 -m venv --without-pip /opt/swarmpy
cp -r "$1/swarmpy" /opt/swarmpy/lib/*/site-packages/
echo "$2" >"$(echo /opt/swarmpy/lib/*/site-packages)/dependencies.pth"
cat >/usr/local/bin/swarmpy <<EOF
#!/opt/swarmpy/bin/python3
from swarmpy.cli.main import main
main()
EOF
chmod 755 /usr/local/bin/swarmpy
"""


@pytest.fixture(scope="module")
def machines(make_hosts):
    *hosts, client = make_hosts(3)
    return ssh_hosts.set_up(hosts, client, 80), hosts


def test_a_failed_setup_is_explained_and_can_be_repeated(machines, tmp_path):
    laptop, (host, _) = machines
    init = ("machine", "init", "root@h1", "--no-compile")

    host.exec("mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", "/var/tmp")
    error, hint = laptop.swarmpy(*init, code=1).stderr.splitlines()[2:]
    assert error.startswith("error: h1: cannot unpack the package in /var/tmp: tar: ")
    assert hint == "hint: on h1: check the free disk space"
    host.exec("umount", "/var/tmp")

    write_wheel(tmp_path, "unrelated", "1", {})
    incomplete = laptop.swarmpy(*init, "--wheelhouse", str(tmp_path), code=1).stderr
    assert "pysyncobj==" in incomplete  # pip names the first missing dependency
    assert "error: h1: cannot install SwarmPy" in incomplete
    assert host.exec("find", "/opt/swarmpy/versions", "/var/tmp", "-mindepth", "1") == ""

    assert "h1: No such option" in laptop.swarmpy(*init, "--", "--autolok", code=2).stderr
    assert laptop.swarmpy("context", "ls", "-q").stdout == "default\n"

    created = laptop.swarmpy(*init, "--hostname", "first", "--", "--autolock")
    assert laptop.swarmpy("unlock-key", "-q").stdout.strip() in created.stdout
    assert "first" in laptop.swarmpy("node", "ls").stdout
    assert "autolock is on" in laptop.swarmpy(*init).stderr
    assert laptop.swarmpy("token", "ls", "-q").stdout == ""


def test_a_release_that_pip_has_installed_is_upgraded_and_adopted(machines):
    laptop, (_, host) = machines
    host.exec("sh", "-c", INSTALL_RELEASE, "sh", str(release_tree(LATEST)), SITE_PACKAGES)
    laptop.host.exec("ssh", "root@h2", "swarmpy", "init")
    upgrade = ("machine", "upgrade", "root@h2", "--no-compile", "--monitor", "1s")
    assert f"runs {__version__} (was {LATEST})" in laptop.swarmpy(*upgrade).stderr
    laptop.swarmpy("machine", "init", "root@h2")
    [node] = json.loads(laptop.swarmpy("machine", "ls", "-o", "json").stdout)
    assert (node["version"], node["ssh"]) == (__version__, "ssh://root@h2")
