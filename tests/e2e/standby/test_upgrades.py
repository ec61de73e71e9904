"""An upgrade or a reboot of a database's node loses no acknowledged write."""

import subprocess
import time
import venv
from dataclasses import dataclass
from pathlib import Path

import pytest

from swarmpy import __version__
from swarmpy.daemon.install.local_node import RUN_CLI
from tests.e2e import hosts as test_hosts
from tests.e2e.cluster import Cluster, until
from tests.e2e.control_plane.test_systemd import DOCKER_UNIT, UNIT
from tests.e2e.hosts import FABRIC, FABRIC_FILE, Host, run
from tests.e2e.paths import REPO_ROOT
from tests.e2e.postgres_image import import_postgres
from tests.e2e.standby.test_auto_failover import DELAY_S, STACK, Site, containers
from tests.e2e.systemd_box import ADDRESS, SystemdBox, systemd_box
from tests.e2e.upgrade.installer import SITE_PACKAGES
from tests.release.checkout import LATEST, environment_for, release_tree

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(900)]

OUTLAST_S = DELAY_S + 15
LABELLED = STACK.replace(
    "    ports:", "    deploy: {placement: {constraints: [node.labels.db == yes]}}\n    ports:"
)
NETWORK_UNIT = """
[Unit]
Wants=network.target
Before=network.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip link set eth0 up
ExecStop=ip link set eth0 down
[Install]
WantedBy=multi-user.target
"""


@pytest.fixture(autouse=True)
def remove_hosts():
    yield
    test_hosts.down()


def install(prefix: Path) -> None:
    """Lay out the release and this checkout as install.sh does."""
    for version, tree in ((LATEST, release_tree(LATEST)), (__version__, REPO_ROOT)):
        environment = prefix / "versions" / version
        venv.create(environment, symlinks=True)
        (packages,) = environment.glob("lib/*/site-packages")
        (packages / "swarmpy.pth").write_text(f"{tree}\n{SITE_PACKAGES}\n")
        (environment / "digest").touch()
    (prefix / "current").symlink_to(f"versions/{LATEST}")


class OldCluster(Cluster):
    """Its commands and daemons are those of the release."""

    def swarmpy(self, host, *argv, check=True, stdin=""):
        python = host.root / "opt" / "versions" / LATEST / "bin" / "python3"
        variables = (
            f"DOCKER_HOST={host.docker_host}",
            f"SWARMPY_HOST=unix://{self.state_dir(host)}/swarmpy.sock",
        )
        result = subprocess.run(
            host.inside("env", *variables, str(python), "-P", "-c", RUN_CLI, *argv),
            input=stdin,
            capture_output=True,
            text=True,
            timeout=240,
            check=False,
        )
        assert not (check and result.returncode), f"{argv}: {result.stdout}{result.stderr}"
        return result


def add_startup_code(host, version: str, code: str) -> None:
    """Make the daemons of an installed version run one line of Python before anything else."""
    (packages,) = host.root.glob(f"opt/versions/{version}/lib/*/site-packages")
    line = f"import sys; 'swarmpy.daemon' in sys.orig_argv and exec({code!r})\n"
    (packages / "startup.pth").write_text(line)


def old_site(make_hosts, directory, *init_flags, startup_code="pass"):
    """Return three managers of the release with a database."""
    old = OldCluster(make_hosts(3))
    first, *others = old.hosts
    import_postgres(old.hosts, directory)
    for host in old.hosts:
        install(host.root / "opt")
        add_startup_code(host, LATEST, startup_code)
    old.init(first, "--hostname", first.name, *init_flags)
    for host in others:
        old.join(host, "manager", "--hostname", host.name)
    old.swarmpy(first, "stack", "deploy", "-c", "-", "shop", stdin=STACK)
    site = Site(Cluster(old.hosts, old.members))
    site.create_table()
    return old, site


def check_writes(site: Site, writes) -> None:
    """Wait for a further write, and require the database to have all of them."""
    now_s = time.time()
    until(lambda: writes[-1].at_s > now_s + 1, 120, "the database accepts writes")
    acknowledged, found = {write.key for write in list(writes)}, set()

    def read():
        found.update(site.sql(site.via, "select key from log").split())
        return found

    until(read, 60, "the database responds")
    print(f"{len(acknowledged - found)} of {len(acknowledged)} acknowledged writes were lost")
    assert not acknowledged - found


@pytest.mark.parametrize("start", ["plain", "autolock", "late"])
def test_an_upgrade_by_the_old_command_keeps_the_database_running(make_hosts, tmp_path, start):
    autolock = start == "autolock"
    old, site = old_site(make_hosts, tmp_path, *["--autolock"] * autolock)
    source, standby = site.pair()
    before, here = containers(source), ("--state-dir", str(old.state_dir(source)))
    key = old.swarmpy(standby, "unlock-key", "--quiet").stdout if autolock else ""
    if start == "late":
        add_startup_code(source, __version__, f"import time; time.sleep({OUTLAST_S})")
    with site.writing(source, standby) as writes:
        result = old.swarmpy(source, "upgrade", __version__, *here, check=start == "plain")
        print(result.stdout, result.stderr)
        if autolock:
            assert "it is locked" in result.stderr
            time.sleep(OUTLAST_S)
            running = containers(source)
            site.cluster.swarmpy(source, "unlock", *here, stdin=key)
        else:
            running = containers(source)
        pair = site.pair()
        check_writes(site, writes)
    assert (pair, running) == ((source, standby), before)


def test_stop_releases_the_leases_of_a_daemon_that_dies_as_it_stops(make_hosts, tmp_path):
    no_handlers = "import asyncio; asyncio.SelectorEventLoop.add_signal_handler = lambda *_: None"
    old, site = old_site(make_hosts, tmp_path, startup_code=no_handlers)
    source, standby = site.pair()
    before, here = containers(source), ("--state-dir", str(site.cluster.state_dir(source)))
    with site.writing(source, standby) as writes:
        result = site.cluster.swarmpy(source, "stop", *here)
        assert "the daemon did not hand over its volumes" in result.stderr
        time.sleep(OUTLAST_S)
        running = containers(source)
        old.swarmpy(source, "start", *here)
        pair = site.pair()
        check_writes(site, writes)
    assert (pair, running) == ((source, standby), before)


@dataclass(frozen=True)
class BoxHost:
    """A box as a host on the test hosts' bridge."""

    box: SystemdBox
    address: str = ADDRESS

    def plug(self) -> None:
        parent = (self.box.directory / "unshare.pid").read_text().strip()
        run("nsenter", "-n", "-t", parent, "ip", "link", "set", "eth1", "netns", FABRIC_FILE)
        run("ip", "-n", FABRIC, "link", "set", "eth1", "master", "br0", "up")

    def boot(self, image: Path) -> None:
        """Add an engine, loop devices, and a network that goes down during a shutdown."""
        box, devices = self.box, "".join(f"b /dev/loop{n} 0600 - - - 7:{n}\n" for n in range(256))
        box.write("/etc/tmpfiles.d/loop.conf", f"c /dev/loop-control 0600 - - - 10:237\n{devices}")
        box.run("systemd-tmpfiles", "--create", "loop.conf")
        box.write("/etc/systemd/system/docker.service", DOCKER_UNIT)
        box.write("/etc/systemd/system/link.service", NETWORK_UNIT)
        box.run("systemctl", "enable", "--now", "docker", "link")
        with image.open("rb") as archive:
            subprocess.run(box.command("docker", "load", "-q"), stdin=archive, check=True)
        run("ip", "-n", FABRIC, "addr", "add", "10.94.0.1/24", "dev", "br0")
        run("ip", "netns", "exec", FABRIC, "sysctl", "-qw", "net.ipv4.ip_forward=1")
        self.plug()


def test_a_node_under_systemd_is_upgraded_and_then_hands_over_at_a_reboot(make_hosts, tmp_path):
    hosts: list[Host] = make_hosts(2)
    cluster, (first, second) = Cluster(list(hosts)), hosts
    import_postgres(hosts, tmp_path)
    first.docker("save", "-o", str(tmp_path / "image.tar"), "postgres:test")
    with systemd_box(tmp_path / "box") as box:
        source, release = BoxHost(box), environment_for(release_tree(LATEST))
        source.boot(tmp_path / "image.tar")
        # The release creates the swarm, which then has no feature that its node would lack.
        box.write("/srv/passphrase", "correct horse battery staple\n")
        key = {"SWARMPY_PASSPHRASE": "/srv/passphrase"}
        box.swarmpy("init", "--hostname", "box", "--key-source", "passphrase", **release, **key)
        for host in hosts:
            token = box.swarmpy("token", "create", "--role", "manager", "-q").stdout.strip()
            flags = ("--token", token, "--hostname", host.name, *cluster._flags(host))
            cluster.swarmpy(host, "join", f"{ADDRESS}:2377", *flags)
        cluster.hosts = cluster.members = [*hosts, source]
        box.swarmpy("node", "update", "--label", "db=yes", "box", **release)
        box.swarmpy("stack", "deploy", "-c", "-", "shop", stdin=LABELLED, **release)
        box.swarmpy("node", "update", "--label", "db=yes", second.name, **release)
        site = Site(cluster)
        site.create_table()
        assert site.pair() == (source, second)
        with site.writing(second) as writes:
            lease = site.volume()["standby"]["lease"]["terms"]["id"]
            print(box.swarmpy("restart", **key).stderr)
            assert site.pair() == (source, second)
            assert site.volume()["standby"]["lease"]["terms"]["id"] != lease, "it was released"
            check_writes(site, writes)
            assert len({write.server for write in writes}) == 1

            box.run("sh", "-c", "mkdir -p /var/log/journal && journalctl --flush")
            started_s = time.time()
            box.reboot()
            print(f"the reboot took {time.time() - started_s:.1f} s")
            source.plug()
            journal = box.run("journalctl", "-o", "short-precise").stdout
            assert f"moved to {second.name}; nothing was lost" in journal
            assert f"{UNIT}: State 'stop-sigterm' timed out" not in journal
            check_writes(site, writes)
            assert site.pair() == (second, source), "the pool is mounted again"
