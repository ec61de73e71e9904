"""Faults in SwarmPy's own files before a boot. Compose has no such files, and only reboots."""

import contextlib
import json
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path

from tests.e2e.cluster import until
from tests.e2e.hosts import run
from tests.journeys.events import reboot
from tests.journeys.journey import RECOVERY_S
from tests.journeys.sites import Site, SwarmSite
from tests.support.damage import DAMAGES

DISK_BYTES = 256 << 20


def invalid_configuration(site: Site) -> None:
    if not isinstance(site, SwarmSite):
        return reboot(site)
    with _powered_off(site) as state_dir:
        (state_dir / "config.yaml").write_text("htp_port: 81\n")
    _serves_despite(site, "InvalidConfiguration")
    for command in ("start", "restart"):
        site.swarmpy(command, "--state-dir", str(state_dir), code=2)
    (state_dir / "config.yaml").write_text("http_port: 80\n")
    return _follow_remedy(site, "InvalidConfiguration")


def damaged_log(site: Site) -> None:
    """With a second manager, the swarm has no quorum afterwards, and the site only has to serve."""
    if not isinstance(site, SwarmSite):
        return reboot(site)
    with _powered_off(site) as state_dir:
        DAMAGES["four bytes"](min(state_dir.glob("raft/log/log-*")))
    _serves_despite(site, "ManagerStateDamaged")
    return None if site.other_hosts else _follow_remedy(site, "ManagerStateDamaged")


def damaged_files(site: Site) -> None:
    """Every file that the node rebuilds by itself is damaged at once."""
    if not isinstance(site, SwarmSite):
        return reboot(site)
    with _powered_off(site) as state_dir:
        for path in filter(Path.is_file, list(state_dir.rglob("*"))):
            if not {"raft", "spare-copies", "daemon.log"} & set(path.relative_to(state_dir).parts):
                site.note(f"damage {path.relative_to(state_dir)}")
                DAMAGES["garbage"](path)
    return None


def full_disk(site: Site) -> None:
    """The state directory gets a disk of its own, because the database cannot use a full one."""
    if not isinstance(site, SwarmSite):
        return reboot(site)
    with _powered_off(site) as state_dir:
        saved = state_dir.rename(state_dir.with_name("saved"))
        state_dir.mkdir()
        run("mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "disk", str(state_dir))
        run("cp", "-a", f"{saved}/.", str(state_dir))
        newest = max(state_dir.glob("raft/log/log-*"))  # a start would free its preallocated end
        run("fallocate", "--dig-holes", str(newest))
        run("cp", "/dev/zero", str(state_dir / "filler"), check=False)
    try:
        _serves_despite(site, "DiskFull")
        (state_dir / "filler").unlink()
        site.expect_status(None)
    finally:
        with _powered_off(site):
            (state_dir / "filler").unlink(missing_ok=True)
            shutil.rmtree(saved)
            run("cp", "-a", str(state_dir), str(saved))
            run("umount", str(state_dir))
            saved.rename(state_dir)


@contextlib.contextmanager
def _powered_off(site: SwarmSite) -> Iterator[Path]:
    site.power_off(site.host)
    yield site.cluster.state_dir(site.host)
    site.boot()


def _serves_despite(site: SwarmSite, reason: str) -> None:
    until(lambda: site.client.sample().serves, RECOVERY_S, f"the site serves despite {reason}")
    site.expect_status(reason)


def _follow_remedy(site: SwarmSite, reason: str) -> None:
    """Run the printed command on the host. It must keep the running containers."""
    status = json.loads(site.swarmpy("status", "--format", "json", code=4).stdout)
    [remedy] = (one["remedy"] for one in status["node"]["conditions"] if one["reason"] == reason)
    before = set(site.host.docker("ps", "-q").split())
    result = site.cluster.swarmpy(site.host, *shlex.split(remedy.rpartition(": swarmpy ")[2]))
    site.note(f"{remedy}\n{result.stdout}{result.stderr}")
    site.expect_status(None)
    assert before <= set(site.host.docker("ps", "-q").split())
