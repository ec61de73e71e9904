"""Images without a registry, on three hosts that mix both image stores, from a fourth engine.

The tests share one swarm; the last one powers off a host.
"""

import json
import os
import random
import re
import shutil
from collections.abc import Callable
from compression import zstd
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from swarmpy import SyncClient
from tests.e2e.cluster import Cluster, until
from tests.e2e.command_line import CommandResult
from tests.e2e.hosts import Host, run
from tests.support.images import SampleImage

pytestmark = [pytest.mark.hosts, pytest.mark.timeout(600)]

MB = 1_000_000
COMPOSE = """
services:
  web:
    build: .
    image: shop-web:live
    stop_grace_period: 0s
    deploy: {mode: global, update_config: {parallelism: 0, monitor: 0s}}
"""
JOURNAL = """
services:
  journal:
    image: journal:1
    entrypoint: [sh, -c, "echo x >> /data/starts; exec sleep 9999"]
    stop_grace_period: 0s
    volumes: ["data:/data"]
    deploy: {{placement: {{constraints: ["node.id != {avoided}"]}}}}
volumes: {{data: {{x-swarmpy: {{scope: pinned}}}}}}
"""


@dataclass
class Site:
    """A project directory on the client, whose engine belongs to no node."""

    cluster: Cluster
    directory: Path
    engine: str

    def create(self, size_bytes: int) -> None:
        """Write a project with one large layer, which does not compress, and one small one."""
        generator = random.Random(size_bytes)
        with (self.directory / "large").open("wb") as file:
            file.writelines(generator.randbytes(MB) for _ in range(size_bytes // MB))
        (self.directory / "Dockerfile").write_text(
            "FROM swarmpy/hello:1\nCOPY large /large\nCOPY version /version\n"
        )
        (self.directory / "compose.yaml").write_text(COMPOSE)

    def run(self, *argv: str, check: bool = True, host: Host | None = None) -> CommandResult:
        return self.cluster.swarmpy(
            host or self.cluster.hosts[1],  # a follower, which forwards the upload
            *argv,
            check=check,
            timeout_s=300,
            environment={"DOCKER_HOST": self.engine},
        )

    def deploy(self, version: str, *flags: str, stack: str = "shop") -> CommandResult:
        (self.directory / "version").write_text(version)
        return self.run(
            "stack", "deploy", "-c", str(self.directory / "compose.yaml"), stack, *flags
        )

    def docker(self, *argv: str) -> str:
        return run("docker", "-H", self.engine, *argv)

    def images(self, namespace: str, host: Host | None = None) -> list[Any]:
        listed = self.run("image", "ls", "-n", namespace, "--format", "json", host=host)
        return list(json.loads(listed.stdout))

    def versions(self, service: str = "shop_web") -> list[str]:
        """Return the content of /version in the service's running containers."""
        return [
            host.docker("exec", container, "cat", "/version")
            for host in self.cluster.hosts
            for container in host.docker("ps", "-q", "--filter", f"name={service}").split()
        ]

    def layer_directory(self, host: Host) -> Path:
        return self.cluster.state_dir(host) / "agent" / "images"

    def peak_memory_bytes(self) -> dict[int, int]:
        pids = [pid for host in self.cluster.hosts for pid in self.cluster.node_pids(host)]
        statuses = {pid: Path(f"/proc/{pid}/status").read_text() for pid in pids}
        return {
            pid: 1024 * int(text.split("VmHWM:")[1].split()[0]) for pid, text in statuses.items()
        }

    def received_bytes(self) -> int:
        """Return what all hosts have received from the network, as their kernels count it."""
        links = (
            json.loads(one.exec("ip", "-j", "-s", "link", "show", "eth0"))
            for one in self.cluster.hosts
        )
        return sum(link[0]["stats64"]["rx"]["bytes"] for link in links)


@pytest.fixture(scope="module")
def cluster(make_hosts: Callable[[int], list[Host]]) -> Cluster:
    hosts = make_hosts(3)
    hosts[2].stop_engine()
    shutil.rmtree(hosts[2].root / "data")
    with pytest.MonkeyPatch.context() as patch:
        other = "" if os.environ.get("SWARMPY_TEST_ENGINE") == "system" else "system"
        patch.setenv("SWARMPY_TEST_ENGINE", other)
        hosts[2].start_engine()
    cluster = Cluster(hosts)
    cluster.init(hosts[0], "--hostname", "h1")
    for host in hosts[1:]:
        cluster.join(host, "manager", "--hostname", host.name)
    until(lambda: cluster.all_ready(hosts[0]), 60, "all nodes are ready")
    return cluster


@pytest.fixture
def site(cluster: Cluster, tmp_path: Path) -> Site:
    return Site(cluster, tmp_path, os.environ["SWARMPY_TEST_DOCKER_HOST"])


def sent_bytes(result: CommandResult) -> float:
    match = re.search(r"sent ([\d.]+)(B|kB|MB) of", result.stderr)
    assert match, result.stderr
    return float(match[1]) * {"B": 1, "kB": 1000, "MB": MB}[match[2]]


def test_an_image_on_a_zstd_base_runs_on_both_engines(site: Site) -> None:
    if os.environ.get("SWARMPY_TEST_ENGINE") == "system":
        pytest.skip("the classic image store keeps no compressed layers")
    base = SampleImage(b"compressed " * 100_000)
    (site.directory / "base.tar").write_bytes(base.archive(zstd.compress))
    loaded = site.docker("load", "--input", str(site.directory / "base.tar"))
    site.docker("tag", loaded.split()[-1], "zstd-base:1")
    (site.directory / "Dockerfile").write_text(
        "FROM zstd-base:1\nCOPY --from=swarmpy/hello:1 / /\nCOPY version /version\n"
        'CMD ["sleep", "1d"]\n'
    )
    (site.directory / "compose.yaml").write_text(COMPOSE)

    site.deploy("zstd", stack="zstd")
    site.docker("save", "--output", str(site.directory / "built.tar"), "shop-web:live")
    assert zstd.compress(base.layers[0]) in (site.directory / "built.tar").read_bytes()
    assert site.versions("zstd_web") == ["zstd"] * 3
    site.run("stack", "rm", "--yes", "zstd")


@pytest.mark.parametrize(
    ("stack", "size_bytes"),
    [("shop", 12 * MB), ("large", 300 * MB)],
)
def test_a_rebuild_sends_only_its_changed_layer_and_can_be_rolled_back(
    site: Site, stack: str, size_bytes: int
) -> None:
    service = f"{stack}_web"
    site.create(size_bytes)
    site.run(
        "stack",
        "deploy",
        "-c",
        str(site.directory / "compose.yaml"),
        stack,
        "--dry-run",
        check=False,
    )
    assert site.images(stack) == []

    peaks = site.peak_memory_bytes()
    assert sent_bytes(site.deploy("one", stack=stack)) > size_bytes
    growth_bytes = max(peak - peaks[pid] for pid, peak in site.peak_memory_bytes().items())
    print(f"first deploy: the peak memory of a daemon grew by {growth_bytes} B")
    assert growth_bytes < 100 * MB
    assert site.versions(service) == ["one"] * 3

    before = site.received_bytes()
    second = site.deploy("two", stack=stack)
    traffic_bytes = site.received_bytes() - before
    print(f"second deploy: client {sent_bytes(second):.0f} B, all hosts {traffic_bytes} B")
    assert sent_bytes(second) < MB
    assert traffic_bytes < 5 * MB
    assert site.versions(service) == ["two"] * 3

    assert f"unchanged service {service}" in site.deploy("two", stack=stack).stdout
    site.run("system", "prune", "--force")
    assert len(site.images(stack)) == 2, "the history refers to the first one"
    site.run("stack", "rollback", stack)
    assert site.versions(service) == ["one"] * 3
    for host in site.cluster.hosts:
        assert "shop-web" not in host.docker("images"), "the user's tag is on no node"


def test_another_namespace_cannot_run_an_image_by_its_id_or_its_engine_tag(site: Site) -> None:
    site.create(MB)
    site.deploy("private", stack="owner")
    host = site.cluster.hosts[0]
    listed = host.docker("images", "--no-trunc", "--format", "{{.ID}} {{.Repository}}:{{.Tag}}")
    names = next(line for line in listed.splitlines() if "swarmpy.invalid/owner" in line).split()
    for number, image in enumerate(names):
        create = ("service", "create", "--detach", "--constraint", "node.hostname==h1")
        site.run(*create, "--name", f"other{number}", image)

    def are_rejected() -> bool:
        tasks = [site.cluster.json(host, "service", "ps", f"other{n}") for n in range(len(names))]
        return all(any(one["status"]["state"] == "rejected" for one in some) for some in tasks)

    until(are_rejected, 60, "the tasks are rejected")
    site.run("service", "rm", "other0", "other1")
    site.run("stack", "rm", "owner")


def test_a_pod_and_a_cron_job_run_a_pushed_image(site: Site) -> None:
    site.create(MB)
    (site.directory / "compose.yaml").write_text(
        "services: {tick: {build: ., image: 'tick:1', command: [cat, /version],"
        " x-swarmpy: {cron: {schedule: '0 0 1 1 *'}}}}"
    )
    site.deploy("deployed", stack="batch")
    (site.directory / "version").write_text("pushed later")
    site.docker("build", "-t", "tick:1", str(site.directory))
    site.run("image", "push", "tick:1", "-n", "batch")

    job = site.run("cronjob", "run", "batch_tick").stdout.split()[0]
    site.run(
        "kubectl",
        "run",
        "once",
        "-n",
        "batch",
        "--image=tick:1",
        "--restart=Never",
        "--",
        "cat",
        "/version",
    )

    until(
        lambda: "deployed" in site.run("service", "logs", job, check=False).stdout,
        60,
        "the job runs its pinned version",
    )
    until(
        lambda: (
            "pushed later" in site.run("kubectl", "logs", "once", "-n", "batch", check=False).stdout
        ),
        60,
        "the pod runs the latest version",
    )


@pytest.mark.parametrize("stack", ["moved", "drained"])
def test_the_target_of_a_volume_move_gets_the_image_before_the_task_stops(
    site: Site, stack: str
) -> None:
    site.create(2 * MB)
    (site.directory / "version").write_text(stack)
    site.docker("build", "-t", "journal:1", str(site.directory))
    site.run("image", "push", "journal:1", "-n", stack)
    first = site.cluster.hosts[0]
    hosts = {
        row["id"]: next(
            one for one in site.cluster.hosts if one.address == row["status"]["address"]
        )
        for row in site.cluster.json(first, "node", "ls")
    }
    [image] = site.images(stack)
    source_id, other_id = image["node_ids"]
    [target_id] = hosts.keys() - {source_id, other_id}
    source, target, service = hosts[source_id], hosts[target_id], f"{stack}_journal"
    (site.directory / "compose.yaml").write_text(JOURNAL.format(avoided=other_id))
    site.run("node", "update", target_id, "--availability", "pause")
    site.deploy(stack, stack=stack)
    site.run("node", "update", target_id, "--availability", "active")
    assert site.cluster.running_on(first, service) == [source.address]
    assert f"swarmpy.invalid/{stack}" not in target.docker("images")

    if stack == "moved":
        result = site.run("volume", "move", f"{stack}_data", target_id)
    else:
        result = site.run("node", "drain", "--move-volumes", source_id)
        site.run("node", "update", source_id, "--availability", "active")

    print(result.stderr + result.stdout)
    [container] = target.docker("ps", "-q", "--filter", f"name={service}").split()
    assert target.docker("exec", container, "cat", "/data/starts").split() == ["x", "x"]
    with SyncClient.connect(f"unix://{site.cluster.state_dir(first)}/swarmpy.sock") as client:
        stopped_at_ms = client.volume(f"{stack}_data").volume.move.stopped_at_ms
    layers = list((site.layer_directory(target) / "v1" / stack).glob("*.layer"))
    assert max(path.stat().st_mtime for path in layers) * 1000 < stopped_at_ms
    site.run("service", "rm", service)
    site.run("volume", "rm", f"{stack}_data")


def test_a_wrong_architecture_is_reported_before_anything_is_deployed(site: Site) -> None:
    (site.directory / "file").write_text("x")
    run("tar", "-C", str(site.directory), "-cf", str(site.directory / "root.tar"), "file")
    site.docker("import", "--platform", "linux/s390x", str(site.directory / "root.tar"), "other:1")

    result = site.run("image", "push", "other:1", "-n", "mainframe", check=False)

    assert result.returncode == 3
    assert "image other:1 is for linux/s390x, but the swarm's nodes are linux/" in result.stderr
    assert site.images("mainframe") == []


def test_full_disks_refuse_a_push_and_a_removed_image_frees_its_space(site: Site) -> None:
    site.create(12 * MB)
    (site.directory / "version").write_text("full")
    site.docker("build", "-t", "tool:1", str(site.directory))
    directories = {host: site.layer_directory(host) / "v1/tools" for host in site.cluster.hosts}
    for host, directory in directories.items():
        directory.mkdir(parents=True)
        host.exec("mount", "-t", "tmpfs", "-o", "size=8m", "tmpfs", str(directory))
    try:
        result = site.run("image", "push", "tool:1", "-n", "tools", check=False)
    finally:
        for host, directory in directories.items():
            host.exec("umount", str(directory))
    assert result.returncode == 1
    assert "cannot push tool:1 to node h1: not enough disk space" in result.stderr
    assert site.images("tools") == []

    site.run("image", "push", "tool:1", "-n", "tools")
    assert [len(image["node_ids"]) for image in site.images("tools")] == [2]
    assert "swarmpy.invalid" not in site.docker("images")
    site.run("image", "rm", "tool:1", "-n", "tools")
    until(
        lambda: not any(list(path.glob("*.layer")) for path in directories.values()),
        60,
        "the nodes have removed the layers",
    )


def test_a_scale_up_survives_the_loss_of_the_node_that_received_the_image(site: Site) -> None:
    first, second, third = site.cluster.hosts
    site.create(2 * MB)
    (site.directory / "version").write_text("kept")
    site.docker("build", "-t", "app:1", str(site.directory))
    site.engine = first.docker_host  # this client shares the leader's engine
    run(
        "docker",
        "-H",
        os.environ["SWARMPY_TEST_DOCKER_HOST"],
        "save",
        "-o",
        str(site.directory / "app.tar"),
        "app:1",
    )
    site.docker("load", "-i", str(site.directory / "app.tar"))
    assert sent_bytes(site.run("image", "push", "app:1")) == 0
    ids = {
        row["description"]["hostname"]: row["id"] for row in site.cluster.json(first, "node", "ls")
    }
    [image] = site.images("default")
    assert image["node_ids"][0] == ids["h1"]
    site.run(
        "service",
        "create",
        "--name",
        "app",
        "--constraint",
        "node.hostname!=h1",
        "--replicas",
        "0",
        "app:1",
    )

    first.power_off()
    until(
        lambda: site.run("service", "scale", "--detach", "app=2", check=False).returncode == 0,
        60,
        "a new leader",
    )

    until(
        lambda: sorted(site.cluster.running_on(second, "app")) == [second.address, third.address],
        90,
        "both remaining nodes run the image",
    )
    until(
        lambda: {ids["h2"], ids["h3"]} <= set(site.images("default")[0]["node_ids"]),
        90,
        "there are two copies again",
    )
