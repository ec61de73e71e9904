"""A manager and a worker: one command serves again, and one adds the lost host back."""

import json
import re
import subprocess
import time

import pytest

from tests.e2e.command_line import SWARMPY
from tests.e2e.remote import ssh_hosts

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]

PROJECTS = "/var/lib/swarmpy-projects"
SHOP = """
x-swarmpy: {backup: {schedule: "@yearly"}}
services:
  db: {image: "swarmpy/hello:1", stop_grace_period: 1s, volumes: ["db:/a"]}
  notes: {image: "swarmpy/hello:1", stop_grace_period: 1s, volumes: ["./notes:/a", "index:/b"]}
volumes:
  db: {x-swarmpy: {standby: {every: 5s}}}
  index: {}
"""
BLOG = """
x-swarmpy: {backup: {schedule: "@yearly"}}
services:
  files:
    image: swarmpy/hello:1
    stop_grace_period: 1s
    volumes: ["./uploads:/a", "thumbs:/b", "/c"]
    deploy: {placement: {constraints: [node.labels.disk == large]}}
volumes: {thumbs: {}}
"""
FILES = {"shop_db": "/a/f", "shop_notes": "/a/f /b/f", "blog_files": "/a/f /b/f /c/f"}


def wait_for(condition):
    ssh_hosts.wait_for(lambda: condition() or time.sleep(2), 120)


class Site:
    def __init__(self, hosts, repository):
        self.h1, self.h2, client = hosts
        self.laptop = ssh_hosts.set_up([self.h1, self.h2], client, 8080)
        self.repository = str(repository)
        self.manager = self.h1
        self.key = ""

    def swarmpy(self, *args, on=None, **options):
        """Run a command on a host itself, by default on the manager."""
        host = on or self.manager
        environment = self.laptop.environment | {"DOCKER_HOST": host.docker_host}
        return ssh_hosts.Laptop(host, environment).swarmpy(*args, **options)

    def json(self, *args):
        return json.loads(self.swarmpy(*args, "-o", "json").stdout)

    def ssh(self, name, script, stdin="", code=0):
        result = subprocess.run(
            self.laptop.command("ssh", f"root@{name}", f"exec 2>&1; {script}"),
            env=self.laptop.environment,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=ssh_hosts.COMMAND_S,
            check=False,
        )
        assert result.returncode == code, result.stdout + result.stderr
        return result.stdout

    def restore(self, *flags, code=0):
        argv = ("restore", "--repository", self.repository, *flags)
        result = self.swarmpy(*argv, on=self.h2, stdin=self.key, code=code)
        return result.stdout + result.stderr

    def add_h1(self, *flags):
        argv = ("machine", "add", "root@h1", "--no-compile", *flags)
        result = self.laptop.swarmpy(*argv, SWARMPY_HOST="ssh://root@h2")
        return result.stdout + result.stderr

    def deploy(self, name, text):
        """Only the laptop sees its home directory, so the hosts use the stack's own directory."""
        file = self.laptop.ssh_dir.parent / name / "compose.yaml"
        file.parent.mkdir()
        file.write_text(text)
        path = f"/mnt/root/{name}/compose.yaml"
        self.laptop.swarmpy("stack", "deploy", "-c", path, name, SWARMPY_HOST="ssh://root@h1")

    def shell(self, service, script, code=0):
        argv = ("task", "exec", f"{service}.1", "--", "/bin/busybox", "sh", "-c", script)
        return self.swarmpy(*argv, code=code).stdout

    def write(self, text):
        for service, files in FILES.items():
            self.shell(service, f"for file in {files}; do echo {text} >$file; done")

    def expect(self, service, text):
        script = f"cat {FILES[service]}"
        wait_for(lambda: self.shell(service, script, code=None))
        assert set(self.shell(service, script).split()) == {text}

    def nodes(self):
        return {row["hostname"]: row for row in self.json("machine", "ls")}

    def standby(self):
        return self.json("volume", "inspect", "shop_db")["volume"].get("standby") or {}

    def wait_for_standby(self):
        now_ms = time.time() * 1000
        wait_for(lambda: int((self.standby().get("snapshot") or {}).get("taken_at_ms", 0)) > now_ms)

    def wait_until_h1_is_down(self):
        wait_for(lambda: self.nodes()["h1"]["state"] == "down")


def create_swarm(site, shop):
    """The manager h1 runs the stack shop, and h2 is a worker."""
    for host in (site.h1, site.h2):
        host.exec("ln", "-sf", str(SWARMPY), "/usr/bin/swarmpy")
    site.swarmpy("init", "--hostname=h1", f"--advertise-addr={site.h1.address}")
    add = ("repository", "add", "main", site.repository, "--password-file", "-")
    site.key = re.search(r"SWMBAK-\S+", site.swarmpy(*add, stdin="correct horse").stdout).group()
    site.deploy("shop", shop)
    token = site.swarmpy("token", "create", "--quiet").stdout.strip()
    site.swarmpy("join", f"{site.h1.address}:2377", "--token", token, "--hostname=h2", on=site.h2)
    wait_for(lambda: "h2" in site.nodes())


def wait_for_state_backup(site):
    changed_ms = time.time() * 1000
    site.swarmpy("node", "update", "h1", "--label-add", "rack=first")

    def state_saved_ms():
        [row] = site.json("repository", "ls")
        return int((row.get("state_backup") or {}).get("snapshot_at_ms", 0))

    wait_for(lambda: state_saved_ms() > changed_ms)


def set_up(site):
    """The stack shop runs on h1, and blog on h2. All data has changed since its backup."""
    create_swarm(site, SHOP)
    site.swarmpy("node", "update", "h2", "--label-add", "disk=large")
    site.deploy("blog", BLOG)
    site.write("saved")
    site.swarmpy("stack", "backup", "shop")
    site.swarmpy("stack", "backup", "blog")
    site.write("newer")
    site.wait_for_standby()
    wait_for_state_backup(site)


def restore_on_the_worker(site):
    node_id, containers = site.nodes()["h2"]["id"], site.h2.docker("ps", "-q")
    assert "still answers" in site.restore(code=1)
    site.h1.unplug()
    site.ssh("h2", "echo wrong password >/run/password")
    assert "password" in site.restore("--password-file=/run/password", code=1)
    assert site.h2.docker("ps", "-q") == containers

    # Both copies are outdated. The container makes the restore fail halfway.
    site.ssh("h2", f"mkdir -p {PROJECTS}/shop/notes; echo stale >{PROJECTS}/shop/notes/f")
    run = ("run", "--name=other", "--network=none", "-v", "shop_index:/b", "--entrypoint=")
    site.h2.docker(*run, "swarmpy/hello:1", "/bin/busybox", "sh", "-c", "echo stale >/b/f")
    assert "mounts the outdated copy" in site.restore(code=6)
    site.h2.docker("rm", "other")
    site.restore()
    site.manager = site.h2
    assert [row["id"] for row in site.nodes().values()] == [node_id]
    site.expect("blog_files", "newer")
    site.expect("shop_db", "newer")
    site.expect("shop_notes", "saved")
    assert outdated_notes(site, "h2") == ["stale", "stale"]

    site.h2.exec("touch", "/var/lib/swarmpy/restoring")
    assert "interrupted" in site.restore()
    assert "--force-new-cluster" in site.restore(code=1)


def outdated_notes(site, name):
    root = getattr(site, name).docker("info", "-f", "{{.DockerRootDir}}").strip()
    files = f"{PROJECTS}/.outdated-*/shop/notes/f {root}/volumes/shop_index.outdated-*/_data/f"
    return site.ssh(name, f"cat {files}").split()


def take_the_old_manager_back(site):
    site.write("restored")
    site.h1.plug()
    output = site.add_h1("--replace", "h1")
    assert site.nodes()["h1"]["role"] == "worker"
    assert "rack" in site.swarmpy("node", "inspect", "h1").stdout
    assert outdated_notes(site, "h1") == ["newer", "newer"]
    in_pool = re.search(r"shop_db is set aside in (\S+)", output)[1]
    site.wait_for_standby()
    assert site.ssh("h1", f"cat {in_pool}/f") == "newer\n"
    site.expect("shop_notes", "restored")


def take_a_removed_node_back(site):
    """One volume has failed over meanwhile, and the host has the current data of the others."""
    site.swarmpy("volume", "failover", "shop_db")
    site.swarmpy("volume", "move", "shop_index", "h1")
    site.write("moved")
    site.wait_for_standby()
    site.swarmpy("stop", on=site.h1)
    site.wait_until_h1_is_down()
    site.swarmpy("volume", "failover", "--force", "shop_db")
    site.swarmpy("node", "rm", "h1")
    site.add_h1("--replace", "h1")
    site.expect("shop_notes", "moved")
    site.wait_for_standby()
    [diverged] = site.standby()["diverged"]
    assert site.ssh("h1", f"cat {diverged['path']}/f") == "moved\n"


def replace_a_host_that_has_lost_its_data(site):
    site.swarmpy("volume", "failover", "shop_db")
    site.swarmpy("stack", "backup", "shop")
    site.write("last")
    site.wait_for_standby()
    site.swarmpy("leave", on=site.h1)
    site.h1.exec("rm", "-r", f"{PROJECTS}/shop")
    site.h1.docker("volume", "rm", "shop_index", "shop_db")
    site.wait_until_h1_is_down()
    assert "swarmpy machine add --replace h1 root@h1" in site.add_h1()
    site.add_h1("--replace", "h1", "--role", "manager")
    assert [row["role"] for row in site.json("machine", "ls")] == ["manager", "manager"]
    site.expect("shop_db", "last")
    site.expect("shop_notes", "moved")


def test_a_worker_restores_the_swarm_and_the_lost_host_is_replaced(make_hosts, tmp_path):
    site = Site(make_hosts(3), tmp_path)
    set_up(site)
    restore_on_the_worker(site)
    take_the_old_manager_back(site)
    take_a_removed_node_back(site)
    replace_a_host_that_has_lost_its_data(site)


PINNED = """
x-swarmpy: {backup: {schedule: "@yearly"}}
services:
  notes:
    image: swarmpy/hello:1
    stop_grace_period: 1s
    volumes: ["./notes:/a", "index:/b"]
    deploy: {placement: {constraints: [node.hostname == h1]}}
volumes: {index: {}}
"""


def recover_without_a_node_for_the_data(site, *, has_time=False):
    """The restore of shop stays pending, and h1 returns with newer data."""
    create_swarm(site, PINNED)
    site.shell("shop_notes", "echo saved >/a/f; echo saved >/b/f")
    site.swarmpy("stack", "backup", "shop")
    wait_for_state_backup(site)
    time.sleep(1)  # --at has whole seconds
    flags = ["--at", time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())] if has_time else []
    site.shell("shop_notes", "echo newer >/a/f; echo newer >/b/f")
    site.h1.unplug()
    assert "no node can take" in site.restore(*flags, code=1)
    site.manager = site.h2
    site.h1.plug()


@pytest.mark.parametrize(("has_time", "expected"), [(False, "newer"), (True, "saved")])
def test_a_returning_host_ends_a_pending_restore_unless_a_time_was_chosen(
    make_hosts, tmp_path, has_time, expected
):
    site = Site(make_hosts(3), tmp_path)
    recover_without_a_node_for_the_data(site, has_time=has_time)
    status = site.swarmpy("status", code=None).stdout
    command = re.search(r"swarmpy (machine add --replace \S+ USER@HOST)", status)[1]
    argv = command.replace("USER@HOST", "root@h1").split()
    site.laptop.swarmpy(*argv, "--no-compile", SWARMPY_HOST="ssh://root@h2")
    site.expect("shop_notes", expected)
    if has_time:
        assert outdated_notes(site, "h1") == ["newer", "newer"]


def test_status_offers_the_data_that_blocks_a_recovery(make_hosts, tmp_path):
    site = Site(make_hosts(3), tmp_path)
    recover_without_a_node_for_the_data(site)
    site.swarmpy("stop", on=site.h1)
    site.swarmpy("leave", "--force", on=site.h1)
    site.add_h1("--hostname=h1")

    def commands():
        status = site.swarmpy("status", code=None).stdout
        assert "add --force" not in status
        return set(re.findall(r"swarmpy (volume reattach \S+ \w+)", status))

    wait_for(lambda: len(commands()) == 2)
    for command in commands():
        site.swarmpy(*command.replace("NODE", "h1").split())
    site.expect("shop_notes", "newer")
