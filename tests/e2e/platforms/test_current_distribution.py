"""A host with Debian unstable's sudo-rs, uutils, systemd, Docker Engine and dnf."""

import os
import subprocess

import pytest

from swarmpy.cli.machine import reboot_required
from swarmpy.cli.machine.reboot import BOOT_ID
from tests.e2e import hosts
from tests.e2e.cluster import until
from tests.e2e.paths import REPO_ROOT
from tests.e2e.remote.ssh_hosts import new_key
from tests.e2e.remote.systemd_hosts import SystemdHosts, check_isolated, client_environment
from tests.e2e.systemd_box import systemd_box
from tests.e2e.upgrade.portable_python import tool

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]

ROOT = REPO_ROOT / ".tools/debian-unstable"
ADDRESS = hosts.Host(1).address
SET_UP = """
echo h1 >/etc/hostname; hostname h1
echo '127.0.0.1 localhost h1' >/etc/hosts
echo 'nameserver 127.0.0.1' >/etc/resolv.conf
echo 'Acquire::Retries "0";' >/etc/apt/apt.conf.d/no-retries
for user in deploy limited; do
    useradd -m -p '*' $user
    mkdir /home/$user/.ssh
    echo "$1" >/home/$user/.ssh/authorized_keys
done
echo 'deploy ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers
echo 'limited ALL=(root) NOPASSWD: /usr/local/bin/swarmpy dial-stdio' >>/etc/sudoers
systemctl enable --now ssh
"""
COMPOSE = """
services:
  web:
    image: swarmpy/hello:1
    ports: ["8080:80"]
    stop_grace_period: 0s
"""
REPOSITORY_WITHOUT_CACHE = """
[updates]
name=updates
baseurl=http://127.0.0.1/updates
skip_if_unavailable=0
"""
UPDATE_GLIBC = """
cd /tmp
printf '%s\\n' 'Name: glibc' 'Version: 1' 'Release: 1' 'Summary: none' 'License: none' \
    %description %files >glibc.spec
rpmbuild -bb --define '_rpmdir /tmp' glibc.spec
rpm --install --nosignature ./*/glibc-1-1.*.rpm
"""


@pytest.fixture
def box(tmp_path):
    if "SWARMPY_HOSTS_ROOT" not in os.environ or not ROOT.is_dir():
        pytest.skip("needs root and Debian unstable: run scripts/install-test-tools long as root")
    settings = {
        "SYSTEMD_BOX_ROOT": str(ROOT.resolve()),
        "SYSTEMD_BOX_ADDRESS": ADDRESS,
        "SYSTEMD_BOX_NETWORK": hosts.FABRIC_FILE,
    }
    hosts.create(0)
    try:
        with systemd_box(tmp_path / "h1", **settings) as started:
            check_isolated(started)
            yield started
    finally:
        hosts.down()


def allow_login(box, directory):
    box.run("sh", "-ec", SET_UP, "sh", new_key(directory / "key"))
    host_key = box.run("cat", "/etc/ssh/ssh_host_ed25519_key.pub").stdout
    (directory / "known").write_text(f"{ADDRESS} {host_key}")
    (directory / "ssh_config").write_text(
        f"HostName {ADDRESS}\nIdentityFile {directory}/key\nUserKnownHostsFile {directory}/known\n"
    )
    return SystemdHosts({"h1": box}, client_environment(directory) | {"SWARMPY_CONTEXT": "h1"})


def test_a_host_is_set_up_rebooted_and_uninstalled(box, image_file, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # machine upgrade writes its backup here
    assert "sudo-rs" in box.run("sudo", "--version").stdout
    assert "uutils" in box.run("realpath", "--version").stdout
    site = allow_login(box, tmp_path)
    archive = ("--python-archive", str(tool("python.tar.gz")))
    output = site.swarmpy("machine", "init", "deploy@h1", *archive)
    assert "Installing docker.io" in output
    assert output.count("probe: a container can ") == 4, output

    def serves():
        fetch = site.command("curl", "-fs", "--noproxy", "*", "-m", "3", f"http://{ADDRESS}:8080/")
        return subprocess.run(fetch, capture_output=True, check=False).returncode == 0

    subprocess.run(box.command("docker", "load"), input=image_file.read_bytes(), check=True)
    (tmp_path / "compose.yaml").write_text(COMPOSE)
    deploy = ("stack", "deploy", "-c", str(tmp_path / "compose.yaml"), "hello")
    site.swarmpy(*deploy, SWARMPY_HOST="ssh://limited@h1")
    until(serves, 60, "the stack serves")

    assert "already installed" in site.swarmpy("machine", "upgrade", "--all")
    reboot = ("machine", "reboot", "--all", "--if-required", "--yes")
    assert "needs no reboot" in site.swarmpy(*reboot)
    boot_id = box.run("cat", BOOT_ID).stdout
    box.run("touch", "/run/reboot-required")
    assert "h1 was rebooted" in site.swarmpy(*reboot)
    assert box.run("cat", BOOT_ID).stdout != boot_id
    until(serves, 60, "the stack serves again")

    site.swarmpy("machine", "rm", "h1", "--force", "--uninstall")
    box.run("test", "!", "-e", "/opt/swarmpy/current")


@pytest.mark.parametrize("program", ["dnf", "dnf5"])
def test_dnf_requests_a_reboot_only_after_an_update(box, program):
    def check():
        output = box.run("sh", "-c", reboot_required.SCRIPT).stdout
        assert reboot_required.failed_checks(output) == []
        return reboot_required.reason(output)

    box.run("ln", "-s", f"/usr/bin/{program}", "/usr/local/bin/dnf")
    box.run("mkdir", "-p", "/etc/yum.repos.d")
    box.write("/etc/yum.repos.d/updates.repo", REPOSITORY_WITHOUT_CACHE)
    assert check() == ""
    box.run("sh", "-ec", UPDATE_GLIBC)
    assert check() == "its distribution asks for one"
