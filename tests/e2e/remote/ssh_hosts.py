"""Test hosts that run the real sshd, and a client in another namespace that logs in to them.

Each host gets overlays on the system directories in its own mount namespace, so the installer,
useradd and the nodes use their default paths without changing this machine.
"""

import os
import shutil
import stat
import subprocess
import sys
import sysconfig
import time
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.e2e import command_line
from tests.e2e.hosts import Host, run, run_detached
from tests.e2e.upgrade.installer import offline_pip

PYTHON = Path(sys.executable).resolve()
COMMAND_S = 300
SUDO_USER, LIMITED_USER, PLAIN_USER = "deploy", "limited", "guest"
SUDOERS = f"""
{SUDO_USER} ALL=(ALL) NOPASSWD: ALL
{LIMITED_USER} ALL=(root) NOPASSWD: /usr/local/bin/swarmpy dial-stdio
{PLAIN_USER} ALL=(ALL) ALL
"""

PRIVATE_FILES = """
set -eu
root=$1 python=$2
shift 2
mkdir "$root/layers" "$root/home"
mount -t tmpfs tmpfs "$root/layers"
for directory in "$@"; do
    layer=$root/layers/$(echo "$directory" | tr / -)
    mkdir -m 755 "$layer" "$layer.work"
    options=lowerdir=$directory,upperdir=$layer,workdir=$layer.work
    mount -t overlay overlay -o "$options" "$directory"
done
mount -t tmpfs tmpfs /var/tmp
mount -t tmpfs -o mode=755 tmpfs /run
mkdir /run/docker /run/sshd /run/netns /run/lock
mount --bind "$root/run-docker" /run/docker
ln -s "$root/docker.sock" /run/docker.sock
rm -rf /opt/swarmpy /var/lib/swarmpy /etc/swarmpy /usr/local/bin/swarmpy /etc/ssh/ssh_config.d
if [ "$(realpath /usr/bin/python3)" != "$python" ]; then
    rm -f /usr/bin/python3
    printf '#!/bin/sh\\nexec %s "$@"\\n' "$python" >/usr/bin/python3
    chmod 755 /usr/bin/python3
fi
mount --bind "$root/home" /mnt
mkdir -m 700 /mnt/root /mnt/root/.ssh
sed -i 's|^\\(root:[^:]*:0:0:[^:]*\\):[^:]*:|\\1:/mnt/root:|' /etc/passwd
"""
SHELL_WITHOUT_INSTALLER = """#!/bin/sh
case $1 in
*/install.sh) exit 0 ;;
esac
exec /bin/sh "$@"
"""
SSHD_CONFIG = """
HostKey {root}/host_key
PidFile {root}/sshd.pid
AuthorizedKeysFile /etc/ssh/test_keys
PasswordAuthentication no
KbdInteractiveAuthentication no
UsePAM no
DisableForwarding {forwarding_disabled}
"""


def make_files_private(host: Host, all_hosts: list[Host]) -> None:
    """Mount the overlays. They also let every user reach the test environment's Python."""
    needed = (PYTHON, Path(sysconfig.get_path("purelib")))
    closed = {
        str(parent)
        for path in needed
        for parent in path.parents
        if not parent.stat().st_mode & stat.S_IXOTH
    }
    directories = sorted({"/etc", "/opt", "/usr", "/var", *closed})
    host.exec("sh", "-c", PRIVATE_FILES, "sh", str(host.root), str(PYTHON), *directories)
    names = "".join(f"{other.address} {other.name}\n" for other in all_hosts)
    write(host, "/etc/hosts", f"127.0.0.1 localhost\n{names}")


def use_checkout(host: Host) -> None:
    """Give a host this checkout as its installation, and let it skip the slow installer."""
    host.exec("mkdir", "/opt/swarmpy")
    host.exec("ln", "-s", sys.prefix, "/opt/swarmpy/current")
    host.exec("ln", "-s", command_line.SWARMPY, "/usr/local/bin/swarmpy")
    write(host, "/usr/local/bin/sh", SHELL_WITHOUT_INSTALLER)
    host.exec("chmod", "755", "/usr/local/bin/sh")


def write(host: Host, path: str, text: str) -> None:
    subprocess.run(
        host.inside("sh", "-c", 'cat >"$1"', "sh", path), input=text.encode(), check=True
    )


def new_key(path: Path) -> str:
    """Create a key pair and return its public key."""
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", str(path))
    return path.with_suffix(".pub").read_text()


def start_sshd(host: Host, client_key: str, pip: dict[str, str], *, forwards: bool) -> str:
    """Create the users and start sshd. Return the host's line for known_hosts."""
    host_key = new_key(host.root / "host_key")
    config = SSHD_CONFIG.format(root=host.root, forwarding_disabled="no" if forwards else "yes")
    (host.root / "sshd_config").write_text(config)
    write(host, "/etc/ssh/test_keys", client_key)
    write(host, "/etc/sudoers", SUDOERS)
    links = pip["PIP_FIND_LINKS"]
    write(host, "/etc/pip.conf", f"[install]\nno-index = yes\nfind-links = {links}\ncompile = no\n")
    host.exec("usermod", "--password", "*", "root")
    for user in (SUDO_USER, LIMITED_USER, PLAIN_USER):
        host.exec("useradd", "-m", "-b", "/mnt", "-p", "*", "-s", "/bin/bash", user)
    write(host, f"/mnt/{SUDO_USER}/.bashrc", "echo 'a start-up file that prints'\n")
    run_sshd(host)
    return f"{host.name},{host.address} {host_key}"


def run_sshd(host: Host) -> None:
    (host.root / "sshd.pid").unlink(missing_ok=True)
    script = f'hostname {host.name}; exec "$0" -D -e -f {host.root}/sshd_config'
    sshd = shutil.which("sshd") or "/usr/sbin/sshd"
    run_detached(host.inside("unshare", "--uts", "sh", "-c", script, sshd), host.root / "sshd.log")
    wait_for((host.root / "sshd.pid").exists)


@dataclass(frozen=True)
class Laptop:
    """The client's machine. It can open no port of the hosts but SSH's and the published one."""

    host: Host
    environment: dict[str, str]

    @property
    def ssh_dir(self) -> Path:
        return self.host.root / "home/root/.ssh"

    def command(self, *argv: str) -> list[str]:
        return self.host.inside("env", "-C", str(self.host.root), *argv)

    def swarmpy(self, *args: str, code: int | None = 0, stdin: str = "", **environment: str):
        """Run a command without a terminal, and check that it leaves no ssh process."""
        result = command_line.swarmpy(
            args,
            self.environment | environment,
            stdin=stdin,
            timeout_s=COMMAND_S,
            namespaces=self.host.namespace_files,
        )
        assert code in {None, result.returncode}, result.stdout + result.stderr
        assert "Traceback" not in result.stderr, result.stderr
        return result

    def start(self, *args: str, program=(command_line.SWARMPY,), **environment: str):
        """Start the installed executable, with stderr merged into stdout."""
        return subprocess.Popen(
            self.command(*program, *args),
            env=self.environment | environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def fetch(self, url: str) -> str:
        return self.host.exec("curl", "-sS", "--noproxy", "*", "-m", "10", url, check=False)

    def ssh_processes(self) -> list[int]:
        return [pid for pid in self.host.pids() if _read(f"/proc/{pid}/comm") == "ssh\n"]


def set_up(hosts: list[Host], laptop: Host, open_port: int) -> Laptop:
    """Only the last host allows forwarding, so that it can be a jump host."""
    if not all(map(shutil.which, ("ssh", "sshd", "sudo"))):
        pytest.skip("OpenSSH or sudo is not installed: run scripts/test --ci as root")
    for host in (*hosts, laptop):
        make_files_private(host, hosts)
    inherited = {name: os.environ[name] for name in ("PATH", "LANG") if name in os.environ}
    client = Laptop(laptop, {**inherited, "HOME": "/mnt/root", "DOCKER_HOST": laptop.docker_host})
    key, pip = new_key(client.ssh_dir / "id_ed25519"), offline_pip(laptop.root)
    known = [start_sshd(host, key, pip, forwards=host == hosts[-1]) for host in hosts]
    (client.ssh_dir / "known_hosts").write_text("".join(known))
    rules = f"""table inet laptop {{
        chain output {{
            type filter hook output priority 0
            oifname eth0 tcp dport != {{ 22, {open_port} }} reject with tcp reset
        }}
    }}"""
    laptop.exec("nft", rules)
    return client


def reinstall(host: Host, all_hosts: list[Host], laptop: Laptop) -> None:
    """Start a powered-off host with empty disks, and let the laptop accept its new key."""
    pip_conf = host.exec("cat", "/etc/pip.conf")
    host.reset_kernel_state()
    for name in ("layers", "home", "data"):
        shutil.rmtree(host.root / name)
    (host.root / "host_key").unlink()
    host.start_engine(120)
    make_files_private(host, all_hosts)
    client_key = (laptop.ssh_dir / "id_ed25519.pub").read_text()
    with (laptop.ssh_dir / "known_hosts").open("a") as known:
        known.write(start_sshd(host, client_key, {"PIP_FIND_LINKS": ""}, forwards=False))
    write(host, "/etc/pip.conf", pip_conf)


def wait_for(condition, timeout_s: float = 90):
    """Return the first true result of `condition`."""
    deadline_s = time.monotonic() + timeout_s
    while not (result := condition()):
        assert time.monotonic() < deadline_s, "timed out"
        time.sleep(0.1)
    return result


def command_lines(host: Host) -> list[str]:
    return [_read(f"/proc/{pid}/cmdline").replace("\0", " ") for pid in host.pids()]


def _read(path: str) -> str:
    try:
        return Path(path).read_text(errors="replace")
    except OSError:
        return ""
