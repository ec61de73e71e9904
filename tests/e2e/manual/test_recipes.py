"""Runs the files and commands of docs/recipes, with local servers for those on the internet."""

import json
import os
import re
import shutil
import socket
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.command_line import SWARMPY
from tests.e2e.local_swarm import ENGINE, docker, local_swarm
from tests.gitops.servers import TOKEN, Repository, http_server
from tests.ingress.support.certificates import certificate
from tests.support.checkouts import clone

pytestmark = [pytest.mark.engine, pytest.mark.timeout(300)]

RECIPES = Path(__file__).parents[3] / "docs/recipes"
IMAGE = "swarmpy/hello:1"
VISITOR, PROXY = "127.0.0.7", "127.0.0.8"

# Like Cloudflare in its mode "Full (strict)", it verifies the origin's certificate.
NGINX = """
daemon off;
master_process off;
pid nginx.pid;
events {{}}
http {{
  access_log off;
  server {{
    listen {proxy}:8080;
    location / {{
      proxy_pass https://{origin};
      proxy_bind {proxy};
      proxy_http_version 1.1;
      proxy_ssl_name shop.example.com;
      proxy_ssl_server_name on;
      proxy_ssl_verify on;
      proxy_ssl_trusted_certificate origin.pem;
      proxy_set_header Host shop.example.com;
      proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
      proxy_set_header X-Forwarded-Proto https;
    }}
  }}
}}
"""


def blocks(page, language):
    text = (RECIPES / f"{page}.md").read_text().replace("shop:3", IMAGE)
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)


def require(*programs):
    for program in programs:
        if not shutil.which(program):
            pytest.skip(f"{program} is not installed")


@contextmanager
def running(*argv):
    with subprocess.Popen(argv) as process:
        try:
            yield
        finally:
            process.terminate()


class Reader:
    """A user with a swarm and a shell, whose home directory is the project."""

    def __init__(self, swarm, home):
        self.swarm = swarm
        self.home = home

    def write(self, name, text):
        (self.home / name).write_text(text)

    def run(self, script, *, succeeds=True):
        """Run a script up to its first failure, and return its output."""
        environment = {
            "PATH": f"{Path(SWARMPY).parent}:{os.environ['PATH']}",
            "HOME": str(self.home),
            "SWARMPY_HOST": self.swarm.host(1),
            "DOCKER_HOST": ENGINE,
            "NO_COLOR": "1",
        }
        result = subprocess.run(
            ["bash", "-ec", script],
            cwd=self.home,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        assert (result.returncode == 0) == succeeds, result.stdout
        return result.stdout

    def in_container(self, *argv):
        (container,) = self.swarm.nodes[0].containers()
        return docker("exec", container, *argv)


@pytest.fixture
def reader(tmp_path):
    with local_swarm(workers=0) as swarm:
        yield Reader(swarm, tmp_path)


def test_a_proxy_verifies_the_origin_and_the_log_has_the_visitor(reader):
    require("nginx")
    trust, deploy, follow_log = blocks("cloudflare", "sh")
    origin = certificate("shop.example.com")
    reader.write("origin.pem", origin.chain_pem.decode())
    reader.write("origin.key", origin.key_pem.decode())
    reader.write("compose.yaml", *blocks("cloudflare", "yaml"))
    reader.write("nginx.conf", NGINX.format(proxy=PROXY, origin=reader.swarm.address(1)))
    reader.write("ips-v4", f"198.51.100.0/24\n{PROXY}/32")
    reader.write("ips-v6", "2001:db8::/32")
    reader.run(trust.replace("https://www.cloudflare.com", f"file://{reader.home}"))
    reader.run(deploy)

    visit = f"curl -s --interface {VISITOR} -H 'X-Forwarded-For: 192.0.2.1' {PROXY}:8080 || true"
    with running("nginx", "-p", reader.home, "-c", "nginx.conf", "-e", "stderr"):
        until(lambda: "hello from" in reader.run(visit), 60, "the site is served")
        log = reader.home / "requests.log"
        log.touch()
        command = f"SWARMPY_HOST={reader.swarm.host(1)} exec {Path(SWARMPY).parent}/{follow_log}"
        with running("bash", "-c", f"exec >{log}; {command}"):
            until(lambda: reader.run(visit) and VISITOR in log.read_text(), 60, "it is logged")
    assert PROXY not in log.read_text()
    assert "192.0.2.1" not in log.read_text()


@pytest.fixture
def password_store(reader):
    require("pass", "gpg")
    reader.run("gpg --batch --passphrase '' --quick-gen-key ann future-default default")
    reader.run("pass init ann")
    yield
    reader.run("gpgconf --kill gpg-agent")


@pytest.mark.usefixtures("password_store")
def test_a_password_reaches_the_container_and_is_rotated(reader):
    store, rotate, without_storing = blocks("password-manager", "sh")
    (entry,) = blocks("password-manager", "ini")
    reader.write("compose.yaml", *blocks("password-manager", "yaml"))

    def insert(name, text):
        reader.run(f"pass insert --multiline --force {name} <<'END'\n{text}END")

    def secret():
        return reader.in_container("cat", "/run/secrets/api_key")

    assert "no variable was given" in reader.run(store, succeeds=False)
    insert("shop/production", entry)
    reader.run(store)
    assert secret() == ["k3y$with spaces"]
    insert("shop/production", "API_KEY='rotated'\n")
    reader.run(rotate)
    assert secret() == ["rotated"]

    reader.run("swarmpy stack env rm shop API_KEY")
    assert "--allow-empty-secrets" in reader.run(without_storing, succeeds=False)
    insert("shop/api-key", "not stored\n")
    reader.run(without_storing)
    assert secret() == ["not stored"]


def test_lines_reach_a_server_that_was_down_and_stay_readable(reader):
    require("rsyslogd")
    (configuration,) = blocks("shipping-logs", "text")
    (compose,) = blocks("shipping-logs", "yaml")
    (deploy,) = blocks("shipping-logs", "sh")
    reader.write("rsyslog.conf", configuration.replace("logs.example.com", "127.0.0.1"))
    reader.write("compose.yaml", compose)
    with running("rsyslogd", "-n", "-i", "NONE", "-f", reader.home / "rsyslog.conf"):
        until(lambda: reader.run("ss -Hlun sport = 5514"), 30, "rsyslog listens")
        assert "serving on port 80" in reader.run(deploy)
        with socket.create_server(("127.0.0.1", 514)) as server:
            server.settimeout(90)
            connection, _ = server.accept()
            with connection, connection.makefile() as lines:
                assert re.search(r" shop_web\.1\.\w+ .*serving on port 80", lines.readline())

    reader.run("swarmpy service update --force shop_web")
    reader.write("compose.yaml", compose.replace("udp://", "tcp://"))
    assert "logging driver" in reader.run(deploy, succeeds=False)


def test_only_the_newest_commit_that_passed_is_deployed(reader):
    promote, follow, poll = blocks("deploy-after-ci", "sh")
    repository = Repository(reader.home)
    reader.write("git-token.txt", TOKEN)

    def start_job(version):
        """Commit a version, and return the last step of its job."""
        services = {"web": {"image": IMAGE, "environment": {"VERSION": version}}}
        repository.commit(version, {"compose.yaml": json.dumps({"services": services})})
        checkout = clone(repository.path, reader.home / version, repository.path)
        return f"cd {checkout}; {promote}"

    def deployed():
        return reader.in_container("sh", "-c", "echo $VERSION")

    with http_server(repository) as (url, _):
        reader.run(start_job("first"))
        start_job("failing")
        reader.run(follow.replace("https://git.example.com/shop.git", url))
        assert deployed() == ["first"]
        slow_job = start_job("older")
        reader.run(start_job("newer"))
        assert "rejected" in reader.run(slow_job, succeeds=False)
        reader.run(poll)
        assert deployed() == ["newer"]
