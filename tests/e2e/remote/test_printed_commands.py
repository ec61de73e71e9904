"""Each host of a swarm is lost in turn, and the printed commands are run as they are.

The lost host always has the data: a volume with a standby, and a directory with a backup. The first
host is then reinstalled, and the others return with their outdated disks.
"""

import json
import os
import re
import shlex
import subprocess
import time
from contextlib import contextmanager

import pytest

from tests.e2e import hosts as test_hosts
from tests.e2e.cluster import until
from tests.e2e.remote import ssh_hosts

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(1200)]

SWARMS = {
    "one-manager": ["manager"],
    "manager-and-worker": ["manager", "worker"],
    "two-managers": ["manager"] * 2,
    "three-managers": ["manager"] * 3,
}
PORT, WAIT_S = 8080, 120
REPOSITORY_ADDRESS = f"{test_hosts.NET}.1:8000"
REPOSITORY = f"rest:http://{REPOSITORY_ADDRESS}/"
PRINTED_COMMAND = re.compile(r"^ +(swarmpy .*)$", re.MULTILINE)


def compose_file(*, has_standby):
    files = {
        "image": "swarmpy/hello:1",
        "command": "httpd -f -p 80 -h /site",
        "restart": "always",
        "stop_grace_period": "0s",
        "ports": [f"{PORT}:80"],
        "volumes": ["data:/site/data", "./uploads:/site/uploads"],
    }
    standby = {"x-swarmpy": {"standby": {"every": "10s", "pool_size": "256m"}}}
    return json.dumps(
        {
            "x-swarmpy": {"backup": {"schedule": "@yearly"}},
            "services": {"files": files},
            "volumes": {"data": standby if has_standby else {}},
        }
    )


@contextmanager
def repository_server(directory):
    rclone = os.environ.get("SWARMPY_TEST_RCLONE") or pytest.skip("rclone is not installed")
    serve = [rclone, "--config=", "serve", "restic", "--addr", REPOSITORY_ADDRESS, directory]
    with subprocess.Popen(["nsenter", f"--net={test_hosts.FABRIC_FILE}", *serve]) as server:
        try:
            yield
        finally:
            server.kill()


class Site:
    def __init__(self, hosts, client, image_file):
        self.hosts, self._image_file = hosts, image_file
        self.laptop = ssh_hosts.set_up(hosts, client, PORT)
        self._key = ""
        self._log = ""
        """What the file `log` must contain in both mounts."""
        for host in hosts:
            self._prepare(host)

    def _prepare(self, host):
        host.exec("ln", "-sf", os.environ["SWARMPY_TEST_RESTIC"], "/usr/local/bin/restic")
        ssh_hosts.use_checkout(host)

    def run(self, command, *, on="", codes=(0,), stdin=""):
        """Run a command on the laptop, or on the host named `on`. Return its output."""
        if on:
            ssh = self.laptop.command("ssh", f"root@{on}", command)
            result = subprocess.run(
                ssh, input=self._key, capture_output=True, text=True, check=False
            )
        else:
            result = self.laptop.swarmpy(*shlex.split(command)[1:], code=None, stdin=stdin)
        output = result.stdout + result.stderr
        print(f"{time.strftime('%X')} {on}$ {command}\n{output}", flush=True)
        assert result.returncode in codes, output
        return output

    def json(self, *words):
        return json.loads(self.laptop.swarmpy(*words, "--format", "json", code=None).stdout)

    def create(self, roles):
        self.run("swarmpy machine init root@h1")
        added = self.run(f"swarmpy repository add main {REPOSITORY} --password-file -", stdin="x")
        self._key = re.search(r"SWMBAK-\S+", added)[0]
        for host, role in zip(self.hosts[1:], roles[1:], strict=True):
            self.run(f"swarmpy machine add root@{host.name} --role {role}")
        file = "/var/tmp/compose.yaml"
        ssh_hosts.write(self.laptop.host, file, compose_file(has_standby=len(roles) > 1))
        self.run(f"swarmpy stack deploy -c {file} --resolve-image never shop")

    def writers(self):
        return [host for host in self.hosts if containers(host)]

    def write_and_protect(self, host):
        """Add a line to the data on this host, and wait until every copy has it."""
        if self.writers() != [host]:
            self.run(f"swarmpy volume move shop_data {host.name}")
        self._log += f"{host.name}\n"
        script = f"echo {host.name} | tee -a /site/data/log /site/uploads/log; sync"
        host.docker("exec", *containers(host), "sh", "-c", script)
        self.run("swarmpy stack backup shop")
        saved_ms = time.time() * 1000
        self.run(f"swarmpy config create state-backup-trigger-{host.name} -", stdin="x")

        def has_state_backup():
            [row] = self.json("repository", "ls")
            return int((row.get("state_backup") or {}).get("snapshot_at_ms", 0)) > saved_ms

        if any(REPOSITORY in one for one in self.json("node", "what-if", host.name)["commands"]):
            until(has_state_backup, WAIT_S, "the state is backed up")
        self.wait_for_standby(saved_ms)

    def wait_for_standby(self, since_ms):
        def is_copied():
            standby = self.json("volume", "inspect", "shop_data")["volume"].get("standby") or {}
            return int((standby.get("snapshot") or {}).get("taken_at_ms", 0)) > since_ms

        if len(self.hosts) > 1:
            until(is_copied, WAIT_S, "the standby has a new copy")

    def status_with(self, text):
        outputs = []

        def has_text():
            outputs.append(self.run("swarmpy status", codes=(0, 1, 4)))
            return text in outputs[-1]

        until(has_text, WAIT_S, f"status prints {text!r}")
        return outputs[-1]

    def check_data(self, host):
        def is_served():
            urls = (f"http://{host.address}:{PORT}/{name}/log" for name in ("data", "uploads"))
            return all(self.laptop.fetch(url) == self._log for url in urls)

        until(is_served, WAIT_S, f"{host.name} serves {self._log!r}")

    def reinstall(self, host):
        ssh_hosts.reinstall(host, self.hosts, self.laptop)
        host.docker("load", "-q", "-i", str(self._image_file))
        self._prepare(host)

    def power_on(self, host):
        host.power_on()
        ssh_hosts.run_sshd(host)
        self.run("swarmpy start --timeout 10s", on=host.name, codes=range(7))  # as systemd would


def containers(host):
    return host.docker("ps", "-q", "--filter", "name=shop_files").split()


def lose(site, host):
    """Switch a host off, and return what `node what-if` has said just before."""
    site.write_and_protect(host)
    answer = site.json("node", "what-if", host.name)
    host.power_off()
    return answer


def regain_leader(site, answer):
    """Run the command that `status` names without a leader, and return it."""
    survivor = answer["commands_host"]
    if survivor:
        status = site.status_with(f"Node:   not ready (ssh://root@{survivor})")
        [command] = set(re.findall(r"permanently lost, run (swarmpy .*?) on a ", status))
    else:
        status = site.run("swarmpy status", codes=(1,))
        [command] = re.findall(r"with no manager left, run (swarmpy .*?) on a ", status)
        site.reinstall(site.hosts[0])
    command = command.replace("REPOSITORY", REPOSITORY)
    site.run(command, on=survivor or "h1")
    return command


def serve_again(site, answer):
    """Follow `status`, which must print the commands that `node what-if` has predicted."""
    commands = [] if answer["keeps_quorum"] else [regain_leader(site, answer)]
    if commands != answer["commands"]:
        *steps, replace_command = PRINTED_COMMAND.findall(site.status_with("To recover"))
        assert commands + steps == answer["commands"]
        assert replace_command == answer["replace_command"]
        for command in steps:
            site.run(command)


def add_back(site, lost, answer):
    if others := [host for host in site.hosts if host != lost]:
        site.check_data(others[0])
        if lost == site.hosts[0]:
            site.reinstall(lost)
        else:
            site.power_on(lost)
        site.run(answer["replace_command"].replace("USER@HOST", f"root@{lost.name}"))
    site.check_data(lost)


def check_swarm(site, roles):
    site.wait_for_standby(time.time() * 1000)
    assert len(site.writers()) == 1
    assert sorted(row["role"] for row in site.json("machine", "ls")) == roles
    status = site.run("swarmpy status", codes=(0, 4))
    for command in set(re.findall(r"swarmpy volume prune-diverged \w+", status)):
        site.run(command)

    def is_settled():
        """The directory has no standby, which is reported even before a host is lost."""
        problems = site.json("status")["swarm"]["problems"]
        return all("its tasks also use host path" in one["cause"] for one in problems)

    until(is_settled, WAIT_S, "the recovery has left no problem")


@pytest.mark.parametrize("roles", SWARMS.values(), ids=SWARMS)
def test_the_printed_commands_recover_from_the_loss_of_each_host(
    make_hosts, image_file, tmp_path, roles
):
    *hosts, client = make_hosts(len(roles) + 1)
    with repository_server(tmp_path):
        site = Site(hosts, client, image_file)
        site.create(roles)
        for lost in reversed(hosts):  # the worker first, because a restore makes it the manager
            answer = lose(site, lost)
            serve_again(site, answer)
            add_back(site, lost, answer)
            check_swarm(site, roles)
