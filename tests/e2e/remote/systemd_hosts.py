"""Test hosts that can be rebooted: systemd boxes with an engine and sshd, on the hosts' bridge.

To try commands by hand on a swarm of three, in a shell or with a script in place of `bash`:

    scripts/sandbox .venv/bin/python -m tests.e2e.remote.systemd_hosts 3 bash
"""

import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.e2e import hosts
from tests.e2e.control_plane.test_systemd import DOCKER_UNIT
from tests.e2e.paths import REPO_ROOT
from tests.e2e.remote.ssh_hosts import SSHD_CONFIG, new_key
from tests.e2e.standby.test_upgrades import NETWORK_UNIT
from tests.e2e.systemd_box import SWARMPY, SystemdBox, systemd_box

CAP_SYS_BOOT = 22
SSHD_UNIT = """
[Unit]
After=network.target
[Service]
Type=notify
RuntimeDirectory=sshd
ExecStart=/usr/sbin/sshd -D -f /etc/ssh/test_config
[Install]
WantedBy=multi-user.target
"""
SET_UP = """
echo "$1" >/etc/hostname; hostname "$1"
usermod --password '*' root
: >/root/.bashrc    # the box's copy of this machine's file would run for each SSH command
ssh-keygen -q -t ed25519 -N '' -C '' -f /etc/ssh/host_key
systemd-tmpfiles --create loop.conf
mkdir -p /var/log/journal; journalctl --flush
systemctl enable --now link docker test-sshd
"""
LOOP_DEVICES = "c /dev/loop-control 0600 - - - 10:237\n" + "".join(
    f"b /dev/loop{n} 0600 - - - 7:{n}\n" for n in range(256)
)


@dataclass(frozen=True)
class SystemdHosts:
    boxes: dict[str, SystemdBox]
    """By hostname. The client's `ssh` knows these names, and logs in as root."""
    environment: dict[str, str]

    def address(self, name: str) -> str:
        return hosts.Host(int(name[1:])).address

    def command(self, *argv: str) -> list[str]:
        """Return the command that runs `argv` on the client's machine."""
        return ["nsenter", f"--net={hosts.FABRIC_FILE}", *argv]

    def swarmpy(self, *args: str, code: int = 0, **environment: str) -> str:
        """Run a command on the client's machine, and return its stdout and stderr."""
        result = subprocess.run(
            self.command(SWARMPY, *args),
            env=self.environment | environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=900,
            check=False,
        )
        assert result.returncode == code, result.stdout
        return result.stdout

    def create_swarm(self) -> None:
        """Make every host a manager that runs this checkout, and give the client a context."""
        for name, box in self.boxes.items():
            box.run("ln", "-sf", SWARMPY, "/usr/local/bin/swarmpy")
            if name == "h1":
                box.swarmpy("init")
            else:
                token = self.boxes["h1"].swarmpy("token", "create", "--role=manager", "-q").stdout
                box.swarmpy("join", f"{self.address('h1')}:2377", "--token", token.strip())
            self.swarmpy("machine", "init" if name == "h1" else "add", f"root@{name}")
            self.environment["SWARMPY_CONTEXT"] = "h1"  # even if this machine has a node


def check_isolated(box: SystemdBox) -> None:
    """Fail unless a reboot in the box cannot reach this machine."""
    for path in ("/proc/self/ns/pid", "/run"):
        identity = ("stat", "-Lc", "%d:%i", path)
        assert box.run(*identity).stdout != hosts.run(*identity)
    capabilities = int(box.run("awk", "/CapBnd/ {print $2}", "/proc/1/status").stdout, 16)
    assert not capabilities & 1 << CAP_SYS_BOOT


def client_environment(directory: Path) -> dict[str, str]:
    """Return the variables of a client whose `ssh` reads only `directory / "ssh_config"`."""
    ssh = directory / "bin/ssh"
    ssh.parent.mkdir(parents=True)
    ssh.write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} -F {directory}/ssh_config "$@"\n')
    ssh.chmod(0o755)
    path = f"{ssh.parent}:{Path(SWARMPY).parent}:{os.environ['PATH']}"
    return {"PATH": path, "HOME": str(directory), "LANG": "C.UTF-8"}


@contextlib.contextmanager
def systemd_hosts(
    count: int, directory: Path, engine_data: Path | None = None
) -> Iterator[SystemdHosts]:
    """Boot h1..hN, without SwarmPy. Their engines start with a copy of `engine_data`."""
    if "SWARMPY_HOSTS_ROOT" not in os.environ or not shutil.which("sshd"):
        pytest.skip("needs root, a sandbox and OpenSSH: run scripts/test --ci as root")
    environment = client_environment(directory)
    files = {
        "ssh/test_keys": new_key(directory / "key"),
        "ssh/test_config": SSHD_CONFIG.format(root="/etc/ssh", forwarding_disabled="yes"),
        "tmpfiles.d/loop.conf": LOOP_DEVICES,
        "systemd/system/docker.service": f"[Unit]\nAfter=network.target{DOCKER_UNIT}",
        "systemd/system/link.service": NETWORK_UNIT,
        "systemd/system/test-sshd.service": SSHD_UNIT,
    }
    settings = f"User root\nIdentityFile {directory}/key\nUserKnownHostsFile {directory}/known\n"
    boxes, known = {}, ""
    with contextlib.ExitStack() as stack:
        hosts.create(0)
        stack.callback(hosts.down)
        for host in map(hosts.Host, range(1, count + 1)):
            link = {"SYSTEMD_BOX_ADDRESS": host.address, "SYSTEMD_BOX_NETWORK": hosts.FABRIC_FILE}
            box = boxes[host.name] = stack.enter_context(systemd_box(directory / host.name, **link))
            check_isolated(box)
            for path, text in files.items():
                box.write(f"/etc/{path}", text)
            if engine_data:
                with subprocess.Popen(
                    ["tar", "cC", engine_data, "."], stdout=subprocess.PIPE
                ) as tar:
                    unpack = box.command("tar", "xC", "/var/lib/docker")
                    subprocess.run(unpack, stdin=tar.stdout, check=True)
            box.run("sh", "-ec", SET_UP, "sh", host.name)
            known += f"{host.address} {box.run('cat', '/etc/ssh/host_key.pub').stdout}"
            settings += f"Host {host.name}\nHostName {host.address}\n"
        (directory / "ssh_config").write_text(settings)
        (directory / "known").write_text(known)
        yield SystemdHosts(boxes, environment)


if __name__ == "__main__":
    with systemd_hosts(int(sys.argv[1]), hosts.ROOT.with_name("boxes")) as site:
        for one in site.boxes.values():
            one.run(str(REPO_ROOT / "scripts/demo-image"))
        site.create_swarm()
        sys.exit(subprocess.call(site.command(*sys.argv[2:]), env=site.environment))
