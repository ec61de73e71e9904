"""From a laptop to a running site, through the real ssh, sshd, sudo and installer.

The tests share one swarm: h1 and h2 are managers, h3 is a worker, and h2 is used through sudo.
"""

import json
import os
import pty
import re
import select
import signal
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from swarmpy import __version__
from tests.e2e.command_line import SWARMPY
from tests.e2e.hosts import NET, Host
from tests.e2e.remote import ssh_hosts
from tests.e2e.remote.ssh_hosts import LIMITED_USER, PLAIN_USER, SUDO_USER, Laptop, wait_for
from tests.e2e.terminal import on_terminal
from tests.e2e.upgrade.installer import copy_checkout, edit

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]

PORT = 8080
COMPOSE = f"""
services:
  web:
    build: .
    ports: ["{PORT}:80"]
    stop_grace_period: 1s
    deploy: {{mode: global}}
"""
DOCKERFILE = """
FROM swarmpy/hello:1
COPY index.html /site/
CMD ["sh", "-c", "echo serving; exec httpd -f -p 80 -h /site"]
"""
NODES_VIEW = """
import sys
from websockets.sync.client import connect
origin = "http://" + sys.argv[1].split("/")[2]
with connect(sys.argv[1], origin=origin, proxy=None) as socket:
    socket.send('{"id": 1, "view": "nodes"}')
    print(next(message for message in socket if '"id"' in message))
"""
PAGE = "built on the laptop\n"
BLOG = {
    "compose.yaml": """
services:
  app:
    image: swarmpy/hello:1
    command: /app/run
    stop_grace_period: 0s
    volumes: ["./bin:/app:ro", "./app.conf:/etc/app.conf", "./data:/data", "$UPLOADS:/uploads"]
volumes: {blog_uploads: {external: true}}
""",
    "bin/run": "#!/bin/sh\n(stat -c %a $0; cat /etc/app.conf /uploads/*) >/data/seen; sleep 999\n",
    "app.conf": "settings\n",
    "uploads/a": "photo\n",
}


@dataclass(frozen=True)
class Site:
    laptop: Laptop
    hosts: list[Host]
    setup_output: str

    def nodes(self, **environment):
        listed = self.laptop.swarmpy("machine", "ls", "-o", "json", **environment).stdout
        return {row["hostname"]: row for row in json.loads(listed)}

    def context(self):
        return json.loads(self.laptop.swarmpy("context", "inspect", "-o", "json").stdout)

    def answers_on(self, hosts):
        for host in hosts:
            wait_for(lambda host=host: self.laptop.fetch(f"http://{host.address}:{PORT}/") == PAGE)
        return True


def finish(process, code=0):
    output, _ = process.communicate(timeout=ssh_hosts.COMMAND_S)
    assert process.returncode == code, output
    return output


def read_until(process, pattern):
    """Return the match in the first line of output that has one."""
    seen = ""
    for line in process.stdout:
        seen += line
        if match := re.search(pattern, line):
            return match
    pytest.fail(f"no {pattern!r} in: {seen}")


@contextmanager
def running(laptop, *args):
    with laptop.start(*args) as process:
        try:
            yield process
        finally:
            process.send_signal(signal.SIGINT)
            process.communicate(timeout=60)


@contextmanager
def ssh_config(laptop, text):
    path = laptop.ssh_dir / "config"
    path.write_text(text)
    try:
        yield
    finally:
        path.unlink()


@pytest.fixture(scope="module")
def site(make_hosts):
    *hosts, client = make_hosts(4)
    laptop = ssh_hosts.set_up(hosts, client, PORT)
    (client.root / "shop").mkdir()
    for name, text in (("compose.yaml", COMPOSE), ("Dockerfile", DOCKERFILE), ("index.html", PAGE)):
        (client.root / "shop" / name).write_text(text)

    output = finish(laptop.start("machine", "init", "root@h1", "--no-compile"))
    additions = [
        laptop.start("machine", "add", f"{SUDO_USER}@h2", "--role", "manager", "--no-compile"),
        laptop.start("machine", "add", "root@h3", "--no-compile"),
    ]
    while any(process.poll() is None for process in additions):
        lines = [line for host in (*hosts, client) for line in ssh_hosts.command_lines(host)]
        assert [line for line in lines if "SWMPY-" in line] == []
        select.select([], [], [], 0.5)
    output += "".join(map(finish, additions))
    assert output.count("probe: a container can ") == 3 * 4, output
    output += finish(laptop.start("stack", "deploy", "-c", "shop/compose.yaml", "shop"))
    return Site(laptop, hosts, output)


@pytest.fixture(autouse=True)
def no_ssh_is_left(site):
    yield
    assert site.laptop.ssh_processes() == []


def test_three_commands_end_in_a_site_that_answers_on_every_host(site):
    assert site.answers_on(site.hosts)
    for host in site.hosts:
        assert "httpd" in host.docker("ps", "--no-trunc", "--format", "{{.Command}}")
    assert {
        name: (row["role"], row["state"], row["ssh"]) for name, row in site.nodes().items()
    } == {
        "h1": ("manager", "ready", "ssh://root@h1"),
        "h2": ("manager", "ready", f"ssh://{SUDO_USER}@h2"),
        "h3": ("worker", "ready", "ssh://root@h3"),
    }
    assert site.context()["managers"] == ["ssh://root@h1", f"ssh://{SUDO_USER}@h2"]
    assert f"[h2]   Installing SwarmPy {__version__} into /opt/swarmpy" in site.setup_output
    assert "SWMPY-" not in site.setup_output


def test_project_files_travel_and_a_data_directory_is_created_on_one_host(site):
    laptop, data = site.laptop, "/var/lib/swarmpy-projects/blog/data"
    laptop.host.exec("mkdir", "-p", "/var/tmp/blog/bin", "/var/tmp/blog/uploads")
    for name, text in BLOG.items():
        ssh_hosts.write(laptop.host, f"/var/tmp/blog/{name}", text)
    laptop.host.exec("chmod", "750", "/var/tmp/blog/bin/run")
    laptop.host.exec("truncate", "-s", "17M", "/var/tmp/blog/uploads/.video")  # too large to seed
    deploy = ("stack", "deploy", "-c", "/var/tmp/blog/compose.yaml", "blog")

    refused = laptop.swarmpy(*deploy, code=2, UPLOADS="./uploads").stderr
    [upload] = re.findall(r"upload it to a volume: (.*); then", refused)
    path = f"PATH={os.path.dirname(SWARMPY)}:$PATH"  # noqa: PTH120
    finish(laptop.start(program=("sh", "-c", f"{path}; {upload}")))
    notes = laptop.swarmpy(*deploy, UPLOADS="blog_uploads").stderr

    [holder] = [host for host in site.hosts if host.exec("ls", data, check=False) == "seen\n"]
    assert f"./data is created at {data} on {holder.name}" in notes
    assert holder.exec("cat", f"{data}/seen") == "750\nsettings\nphoto\n"
    removal = laptop.swarmpy("stack", "rm", "blog").stderr
    assert f"bind directory {data} stays on {holder.name};" in removal
    laptop.swarmpy("volume", "rm", "blog_uploads")
    assert holder.exec("ls", data) == "seen\n"


def test_repeating_the_commands_changes_nothing(site):
    before = site.nodes(), site.context(), site.hosts[0].docker("ps", "-q")
    assert "already a manager" in site.laptop.swarmpy("machine", "init", "root@h1").stderr
    assert "already in this swarm" in site.laptop.swarmpy("machine", "add", "root@h3").stderr
    assert (site.nodes(), site.context(), site.hosts[0].docker("ps", "-q")) == before
    refused = site.laptop.swarmpy("machine", "add", "root@h3", "--role", "manager", code=1)
    assert "swarmpy node promote h3" in refused.stderr
    assert "is a worker" in site.laptop.swarmpy("machine", "init", "root@h3", code=1).stderr
    site.laptop.swarmpy("context", "create", "other", "--host", "ssh://root@elsewhere")
    taken = site.laptop.swarmpy("machine", "init", "root@h1", "--name", "other", code=6)
    assert "belongs to another swarm" in taken.stderr
    site.laptop.swarmpy("context", "rm", "other")


def test_logs_exec_and_the_kubectl_commands_work_through_ssh(site):
    swarmpy = site.laptop.swarmpy
    assert swarmpy("service", "logs", "--raw", "shop_web").stdout.count("serving") == 3
    pod = swarmpy("get", "pods", "-n", "shop", "-o", "name").stdout.split()[0]
    text = "0123456789abcdef" * 200_000
    through_sudo = {"SWARMPY_HOST": f"ssh://{LIMITED_USER}@h2"}
    echoed = swarmpy("exec", "-n", "shop", "-i", pod, "--", "cat", stdin=text, **through_sudo)
    assert echoed.stdout == text
    swarmpy(
        "kubectl", "--context", "h1", "exec", "-n", "shop", pod, "--", "sh", "-c", "exit 7", code=7
    )
    assert "3/3 nodes ready" in swarmpy("status", code=None).stdout


def test_port_forward_and_the_dashboard_work_through_ssh(site):
    laptop = site.laptop
    pod = laptop.swarmpy("get", "pods", "-n", "shop", "-o", "name").stdout.split()[0]
    with running(laptop, "port-forward", "-n", "shop", pod, "9090:80") as process:
        read_until(process, "Forwarding from")
        assert laptop.fetch("http://127.0.0.1:9090/") == PAGE
    with running(laptop, "ui", "--no-browser") as process:
        url = read_until(process, r"http://\S+")[0]
        assert "<html" in laptop.fetch(url).lower()
        live = url.replace("http:", "ws:") + "api/live"
        assert '"h3"' in laptop.host.exec(sys.executable, "-c", NODES_VIEW, live)


def test_a_killed_client_leaves_no_process_on_either_side(site):
    with site.laptop.start("service", "logs", "--follow", "shop_web") as process:
        read_until(process, "serving")
        assert len(site.laptop.ssh_processes()) == 1
        process.kill()
    wait_for(lambda: not site.laptop.ssh_processes())
    wait_for(lambda: "dial-stdio" not in "".join(ssh_hosts.command_lines(site.hosts[0])))


def test_a_one_off_task_works_through_ssh_and_ends_with_its_client(site):
    laptop, run = site.laptop, ("service", "run", "shop_web", "--")
    script = "cat /site/index.html -; exit 7"
    assert laptop.swarmpy(*run, "sh", "-c", script, stdin="in", code=7).stdout == f"{PAGE}in"
    with on_terminal([SWARMPY, *run, "sh"], laptop.environment, laptop.command) as terminal:
        terminal.expect("# ")
        terminal.type("tty; exit 5\n")
        terminal.expect("/dev/pts/")
        assert terminal.process.wait(60) == 5
    with laptop.start(*run, "sh", "-c", "echo started; sleep 999") as process:
        read_until(process, "started")
        assert "-run-" in laptop.swarmpy("service", "ls").stdout
        process.kill()
    wait_for(lambda: "-run-" not in laptop.swarmpy("service", "ls").stdout)


def test_the_users_aliases_and_jump_hosts_apply(site):
    config = """
    Host production
        HostName h1
        User root
        ProxyJump root@h3
        RequestTTY force
        RemoteCommand tmux attach
        LocalForward 9091 localhost:80
    """
    log = site.hosts[0].root / "sshd.log"
    logins = log.read_text().count(f"from {site.hosts[2].address} ")
    with ssh_config(site.laptop, config):
        assert len(site.nodes(SWARMPY_HOST="ssh://production")) == 3
    assert log.read_text().count(f"from {site.hosts[2].address} ") > logins
    wait_for(lambda: not site.laptop.ssh_processes())


def test_commands_can_share_the_users_persistent_connection(site):
    config = "ControlMaster auto\nControlPath ~/.ssh/control-%C\nControlPersist 5m\n"
    log = site.hosts[0].root / "sshd.log"
    logins = log.read_text().count("Accepted publickey")
    with ssh_config(site.laptop, config):
        try:
            assert site.nodes() == site.nodes()
        finally:
            site.laptop.host.exec("ssh", "-O", "exit", "root@h1", check=False)
    assert log.read_text().count("Accepted publickey") == logins + 1
    wait_for(lambda: not site.laptop.ssh_processes())


def test_ssh_can_prompt_on_the_terminal(site):
    known_hosts = site.laptop.host.root / "prompted_hosts"
    controller, terminal = pty.openpty()
    with (
        ssh_config(site.laptop, f"UserKnownHostsFile {known_hosts}\n"),
        os.fdopen(controller, "r+b", buffering=0) as screen,
        os.fdopen(terminal, "rb") as keyboard,
        subprocess.Popen(
            site.laptop.command("setsid", "--ctty", "--wait", SWARMPY, "node", "ls"),
            env=site.laptop.environment,
            stdin=keyboard,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as process,
    ):
        shown = b""
        while b"(yes/no" not in shown:
            assert select.select([screen], [], [], 60)[0], shown
            shown += screen.read(4096)
        screen.write(b"yes\n")
        assert "h3" in finish(process)
    assert known_hosts.read_text()


@pytest.mark.parametrize(
    ("host", "config", "message", "hint"),
    [
        (f"root@{NET}.99", "ConnectTimeout 1", "timed out|No route to host", "the host is up"),
        ("root@h1:2222", "", "Connection refused", "ssh -p 2222 root@h1"),
        ("root@h1", "IdentityFile {other_key}", r"Permission denied \(publickey\)", "ssh-copy-id"),
        ("root@h1", "UserKnownHostsFile /dev/null", "host key is not known", "ssh root@h1"),
        ("root@h1", "UserKnownHostsFile {changed}", "host key has changed", "ssh-keygen -R h1"),
        (f"{PLAIN_USER}@h1", "", "sudo: a password is required", "without a password"),
    ],
    ids=["unreachable", "closed port", "refused key", "unknown host key", "changed", "no sudo"],
)
def test_a_failed_login_is_one_error_with_a_hint(site, tmp_path, host, config, message, hint):
    other_key, changed = tmp_path / "key", tmp_path / "known_hosts"
    changed.write_text(f"h1 {ssh_hosts.new_key(other_key)}")
    before = site.laptop.swarmpy("context", "ls", "-o", "json").stdout
    with ssh_config(site.laptop, config.format(other_key=other_key, changed=changed)):
        results = [
            site.laptop.swarmpy("node", "ls", SWARMPY_HOST=f"ssh://{host}", code=1),
            site.laptop.swarmpy("machine", "init", host, "--name", "new", code=1),
        ]
    for result in results:
        error, remedy = [line for line in result.stderr.splitlines() if line[0] != "["]
        assert re.search(f"^error: .*({message})", error)
        assert remedy.startswith("hint: ")
        assert hint in remedy
    assert site.laptop.swarmpy("context", "ls", "-o", "json").stdout == before


def test_an_installed_client_packages_the_same_files_as_a_checkout(site):
    program = """
import hashlib, io, zipfile
from swarmpy.cli.machine.package import build_wheel
wheel = zipfile.ZipFile(io.BytesIO(build_wheel()))
for name in wheel.namelist():
    print(name, hashlib.sha256(wheel.read(name)).hexdigest())
"""
    installed = site.hosts[0].exec("/opt/swarmpy/current/bin/python", "-c", program)
    assert "install.sh" in installed
    assert installed == site.laptop.host.exec(sys.executable, "-c", program)


def test_a_context_survives_the_loss_of_a_manager(site):
    laptop, lost = site.laptop, site.hosts[0]
    laptop.swarmpy("node", "promote", "h3")
    wait_for(lambda: len(site.nodes()) and len(site.context()["managers"]) == 3)
    wait_for(lambda: "3/3 managers reachable" in laptop.swarmpy("status", code=None).stdout)
    laptop.swarmpy("context", "create", "learned", "--host", "ssh://root@h1")
    laptop.swarmpy("--context", "learned", "node", "ls")
    with running(laptop, "get", "configmaps", "--watch") as watch:
        wait_for(laptop.ssh_processes)
        laptop.swarmpy("create", "configmap", "before", "--from-literal=a=b")
        read_until(watch, "before")
        lost.unplug()
        try:
            laptop.swarmpy("create", "configmap", "after", "--from-literal=a=b")
            read_until(watch, "after")
            assert site.context()["managers"][0] != "ssh://root@h1"
            assert "after" in laptop.swarmpy("--context", "learned", "get", "configmaps").stdout
        finally:
            lost.plug()
    laptop.swarmpy("context", "rm", "learned")
    wait_for(lambda: "3/3 managers reachable" in laptop.swarmpy("status", code=None).stdout)
    laptop.swarmpy("node", "demote", "h3")
    wait_for(lambda: site.nodes()["h3"]["role"] == "worker")
    wait_for(lambda: all(row["state"] == "ready" for row in site.nodes().values()))


def test_rm_and_add_finish_after_an_interruption_at_each_step(site):
    laptop, host = site.laptop, site.hosts[0]

    def interrupt(arguments, steps):
        for step in steps:
            with laptop.start("machine", *arguments) as process:
                read_until(process, step)
                if step != "Draining":  # that can end at once, and the next step would be skipped
                    select.select([], [], [], 0.3)  # into the step
                os.killpg(process.pid, signal.SIGKILL)
        return laptop.swarmpy("machine", *arguments)

    interrupt(("rm", "root@h1"), ("Demoting", "Draining", "Leaving"))
    assert sorted(site.nodes()) == ["h2", "h3"]
    assert site.context()["host"] == f"ssh://{SUDO_USER}@h2"
    assert host.docker("ps", "-q") == ""
    assert host.exec("ls", "/var/lib/swarmpy/node.json", check=False) == ""
    assert "only manager" in laptop.swarmpy("machine", "rm", "h2", code=1).stderr

    host.exec("rm", "-r", "/etc/pip.conf", "/opt/swarmpy")
    wheelhouse = ("--wheelhouse", str(laptop.host.root / "wheels"))
    add = ("add", "root@h1", "--role", "manager", "--no-compile", *wheelhouse)
    interrupt(add, ("Sending", "Installing", "Joining"))
    assert [row["state"] for row in site.nodes().values()] == ["ready"] * 3
    assert len(json.loads(laptop.swarmpy("node", "ls", "-o", "json").stdout)) == 3
    assert host.exec("ls", "/var/tmp") == ""
    assert site.answers_on(site.hosts)


def test_upgrade_all_goes_host_by_host_and_stops_at_a_failure(site, tmp_path):
    laptop = site.laptop
    laptop.swarmpy("cluster", "update", "--autolock")
    nodes = json.loads(laptop.swarmpy("node", "ls", "-o", "json").stdout)
    [leader] = [node["description"]["hostname"] for node in nodes if node["leader"]]
    [follower] = {"h1", "h2"} - {leader}
    containers = [wait_for(lambda host=host: host.docker("ps", "-q")) for host in site.hosts]

    def upgrade(checkout, code, *flags):
        wheelhouse = ("--wheelhouse", str(laptop.host.root / "wheels"))
        arguments = ("upgrade", "--all", "--monitor", "1s", "--no-compile", *wheelhouse, *flags)
        return finish(laptop.start("machine", *arguments, PYTHONPATH=str(checkout)), code)

    newer = __version__.partition(".dev")[0] + ".post1"
    broken = copy_checkout(tmp_path / "broken", newer)
    edit(broken / "swarmpy/daemon/__main__.py", "\nimport ", "\nraise SystemExit(3)\nimport ")
    output = upgrade(broken, 4, "--no-backup", "--timeout", "20s")
    assert f"these hosts were not changed: {leader}, h3" in output
    assert {row["version"] for row in site.nodes().values()} == {__version__}

    wait_for(lambda: "2/2 managers reachable" in laptop.swarmpy("status", code=None).stdout)
    output = upgrade(copy_checkout(tmp_path / "newer", newer), 0)
    order = re.findall(r"^✔ (h\d) runs", output, re.MULTILINE)
    assert order in ([follower, leader, "h3"], [leader, follower, "h3"])  # a restart may re-elect
    assert {row["version"] for row in site.nodes().values()} == {newer}
    assert len(list(laptop.host.root.glob("swarmpy-*.backup"))) == 1
    assert [host.docker("ps", "-q") for host in site.hosts] == containers
    assert site.answers_on(site.hosts)


def test_removing_every_host_ends_the_swarm_and_its_context(site):
    """It runs last. Hosts share a PID namespace, so only the last one can be uninstalled."""
    laptop, (first, last, lost) = site.laptop, site.hosts
    lost.power_off()
    assert "add --force" in laptop.swarmpy("machine", "rm", "h3", code=1).stderr
    assert "if the host returns" in laptop.swarmpy("machine", "rm", "h3", "--force").stderr
    laptop.swarmpy("machine", "rm", "h1")
    assert "is not in the swarm" in laptop.swarmpy("machine", "rm", "root@h1").stdout
    assert "last node" in laptop.swarmpy("machine", "rm", "h2", code=1).stderr
    laptop.swarmpy("machine", "rm", "h2", "--force", "--uninstall")
    assert laptop.swarmpy("context", "ls", "-q").stdout == "default\n"
    assert last.exec("ls", "/opt/swarmpy", check=False) == ""
    assert first.docker("ps", "-q") == last.docker("ps", "-q") == ""
