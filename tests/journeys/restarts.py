"""Crashes and reboots with files outside the volumes, or without a registry, space or a VPN."""

import os
import signal
import time

from tests.e2e.cluster import until
from tests.e2e.hosts import Host, run_detached
from tests.journeys.events import cut_power, reboot
from tests.journeys.journey import Edit
from tests.journeys.sites import WAIT_S, Site, SwarmSite

NGINX = "localhost:5000/nginx:1"
ALWAYS_PULL: Edit = ("compose.yaml", "nginx:1\n", "nginx:1\n    pull_policy: always\n")
STATELESS_NGINX: Edit = ("compose.yaml", "/conf.d", "/conf.d:ro")
GUARDED_BY_PID_FILE: Edit = (
    "compose.yaml",
    "  nginx:\n",
    "  nginx:\n    command: [sh, -c, 'test -e /tmp/nginx.pid || exec nginx']\n",
)
"""Like Apache's httpd, it exits with 0 if it finds the pid file of an earlier run."""


DISK = "/srv/uploads"
UPLOADS_ON_A_DISK: Edit = ("compose.yaml", "- uploads:/uploads", f"- {DISK}:/uploads")
SEED_SCRIPT: Edit = (
    "compose.yaml",
    "  db:\n    image",
    """  seed:
    image: localhost:5000/nginx:1
    command:
      - sh
      - -c
      - busybox sleep 8; test -e /uploads/seeded && busybox rm /uploads/*; >/uploads/seeded
    volumes: ["uploads:/uploads"]
    depends_on: [web]

  db:
    image""",
)
"""A script without `restart`, whose second run deletes the uploads."""


def keep_files_outside_volumes(site: Site) -> None:
    """The worker is left out, because it exits if it starts before its database."""
    services, file = ("nginx", "web", "db"), site.directory / "kept"
    file.write_text("written outside the volumes")
    for service in services:
        for container in site.containers(service):  # a pod's sandbox may be read-only
            site.host.docker("cp", str(file), f"{container}:/kept", check=False)
    for interrupt in (_crash, _stop_and_start, reboot, cut_power, _restart_engine):
        interrupt(site)
        _wait_until_serving(site)
        for service in services:
            changes = "".join(site.host.docker("diff", one) for one in site.containers(service))
            assert "A /kept" in changes, f"{service} has lost it after {interrupt.__name__}"


def _crash(site: Site) -> None:
    for service in ("nginx", "web"):
        main = site.containers(service)[0]  # in a pod, the sandbox is the oldest
        os.kill(int(site.host.docker("inspect", "-f", "{{.State.Pid}}", main)), signal.SIGKILL)
    time.sleep(2)


def _stop_and_start(site: Site) -> None:
    for verb in ("stop", "start"):
        if isinstance(site, SwarmSite):
            site.swarmpy("stack", verb, "shop")
        else:
            site.compose(verb)


def boot_without_disk(site: Site) -> None:
    """Compose starts on the empty mount point, and what it writes there has to be merged."""
    host = site.host
    site.exec("web", "sh", "-c", ": >/uploads/before")
    site.power_off(host)
    site.boot(lambda: host.mount_own_directory("/srv"))
    if isinstance(site, SwarmSite):
        site.expect_status("DiskNotMounted")
        assert (site.containers("web"), host.exec("ls", DISK)) == ([], "")
        host.exec("mount", "--bind", f"{DISK}.disk", DISK)
        return
    _wait_until_serving(site)
    assert "before" not in site.exec("web", "busybox", "ls", "/uploads")
    site.compose("stop", "web")
    host.exec("cp", "-a", f"{DISK}/.", f"{DISK}.disk")
    host.exec("mount", "--bind", f"{DISK}.disk", DISK)
    site.compose("start", "web")
    site.compose("restart", "nginx")


def attach_disk(site: Site) -> None:
    site.host.mount_own_directory("/srv")
    site.host.exec("mkdir", "-m", "777", DISK, f"{DISK}.disk")
    site.host.exec("mount", "--bind", f"{DISK}.disk", DISK)


def wait_for_second_run(site: Site) -> None:
    time.sleep(25)


def _restart_engine(site: Site) -> None:
    site.stop_engine()
    site.start_engine()


def start_registry(site: Site) -> None:
    config, host = site.directory / "registry.yaml", site.host
    config.write_text("{version: 0.1, storage: {inmemory: {}}, http: {addr: '127.0.0.1:5000'}}")
    script = f"echo $$ >{site.directory}/registry.pid; exec docker-registry serve {config}"
    run_detached(host.inside("sh", "-c", script), site.directory / "registry.log")
    until(lambda: "digest:" in host.docker("push", NGINX, check=False), WAIT_S, "nginx is pushed")
    for other in site.other_hosts:
        other.docker("rmi", NGINX)


def crash_and_reboot_without_registry(site: Site) -> None:
    site.note("kill the registry")
    os.kill(int((site.directory / "registry.pid").read_text()), signal.SIGKILL)
    site.kill_container("nginx")
    _wait_until_serving(site)
    reboot(site)


def reboot_and_crash_under_disk_pressure(site: Site) -> None:
    """The hosts share the machine's disk, so the threshold is raised above its free space."""
    if isinstance(site, SwarmSite):
        (site.cluster.state_dir(site.host) / "config.yaml").write_text("min_free_disk: 1p")
    reboot(site)
    _wait_until_serving(site)
    site.expect_status("DiskPressure")
    for service in ("nginx", "worker"):
        site.kill_container(service)


def start_vpn(site: Site) -> None:
    for host in site.hosts:
        site.advertised[host] = f"10.77.0.{host.number}"
        _connect_vpn(site, host)


def boot_without_vpn(site: Site) -> None:
    """The site must serve before the VPN returns, and keep its containers when it does."""
    reboot(site)
    _wait_until_serving(site)
    site.expect_status("AddressChanged")
    site.kill_container("nginx")
    _wait_until_serving(site)
    before = set(site.host.docker("ps", "-q").split())
    _connect_vpn(site, site.host)
    site.expect_status(None)
    assert set(site.host.docker("ps", "-q").split()) == before
    if isinstance(site, SwarmSite):
        until(lambda: not site.swarmpy("net", "doctor", code=None).returncode, 90, "all paths work")


def _connect_vpn(site: Site, host: Host) -> None:
    site.note(f"connect {host.name} to the VPN")
    remote = "".join(f"remote {other.address}" for other in site.hosts if other != host)
    for command in (
        f"link add vpn0 mtu 1400 type vxlan id 77 dstport 4777 {remote}",
        f"link set vpn0 address 02:00:00:00:77:{host.number:02x} up",
        f"addr add {site.advertised[host]}/24 dev vpn0",
    ):
        host.exec("ip", *command.split())


def _wait_until_serving(site: Site) -> None:
    until(lambda: site.client.sample().serves, WAIT_S, "the site serves")
