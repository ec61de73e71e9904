"""Deploys the application in project/ to test hosts, and checks the results of a deployment."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.e2e.cluster import Cluster, until
from tests.e2e.command_line import CommandResult
from tests.e2e.deployments.load import Load
from tests.e2e.hosts import Host, run
from tests.e2e.workloads.test_one_writer import Database

PROJECT = Path(__file__).parent / "project"
TIMEOUT_S = 240
PORTS = {"nginx": 80, "web": 8000}
LIST_MODULES = """
import runpy, sys
runpy.run_path(sys.argv[1])
for module in list(sys.modules.values()):
    print(getattr(module, "__file__", None) or "", getattr(module, "__cached__", None) or "")
"""


def import_images(hosts: Sequence[Host], directory: Path) -> None:
    """Give nginx to the hosts, and the application's base image to the client's engine only."""
    nginx = shutil.which("nginx")
    if nginx is None:
        pytest.skip("nginx is not installed: run scripts/test --ci as root")
    archive = directory / "image.tar"
    write_root_filesystem(archive, [nginx])
    for host in hosts:
        host.docker("import", "-c", f'ENTRYPOINT ["{nginx}"]', str(archive), "test/nginx:1")

    python = str(Path(sys.executable).resolve())
    modules = run(python, "-IS", "-c", LIST_MODULES, str(PROJECT / "app.py")).split()
    write_root_filesystem(archive, [python, *filter(os.path.exists, modules)])
    entrypoint = f"ENTRYPOINT {json.dumps([python, '-ISu', '/app.py'])}"
    run("docker", "-H", _client_engine(), "import", "-c", entrypoint, str(archive),
        "test/shop-base:1")  # fmt: skip
    archive.unlink()


def write_root_filesystem(archive: Path, files: Sequence[str]) -> None:
    """Write a tar file with busybox, root's account, and these files with their libraries."""
    binaries = [path for path in files if not path.endswith((".py", ".pyc"))]
    linked = subprocess.run(["ldd", *binaries], capture_output=True, text=True, check=False).stdout
    accounts = {"passwd": "root:x:0:0::/:/bin/sh\n", "group": "root:x:0:\n"}
    with tarfile.open(archive, "w", dereference=True) as tar:
        for path in sorted({*files, *map(os.path.normpath, re.findall(r"(/\S+) \(", linked))}):
            tar.add(path)
        tar.add(shutil.which("busybox"), "bin/busybox")
        for name, text in accounts.items():
            (archive.parent / name).write_text(text)
            tar.add(archive.parent / name, f"etc/{name}")


def _client_engine() -> str:
    return os.environ["SWARMPY_TEST_DOCKER_HOST"]


class Shop:
    """The stack `shop`. Each service in `routed` gets a route for the host SERVICE.example."""

    def __init__(self, cluster: Cluster, directory: Path, routed: Sequence[str]) -> None:
        self.cluster, self.routed = cluster, routed
        self.directory = Path(shutil.copytree(PROJECT, directory / "shop"))
        self.version = 0
        """The version that was deployed last."""
        self.serving = 0
        """The last version whose deployment succeeded."""

    def swarmpy(self, *argv: str, check: bool = True) -> CommandResult:
        began = time.strftime("%X")
        result = self.cluster.swarmpy(
            self.cluster.hosts[1],
            *argv,
            check=check,
            timeout_s=TIMEOUT_S,
            environment={"DOCKER_HOST": _client_engine()},
        )
        print(f"{began} $ swarmpy {' '.join(argv)}\n{result.stdout}{result.stderr}", end="")
        print(f"{time.strftime('%X')} exit {result.returncode}")
        return result

    def deploy(self, fault: str = "", **changes: dict[str, Any]) -> CommandResult:
        """Build and deploy the next version. `changes` has keys to set in services of the file."""
        self.version += 1
        release = {"version": self.version, "fault": fault}
        (self.directory / "release.json").write_text(json.dumps(release))
        file = yaml.safe_load((PROJECT / "compose.yaml").read_text())
        services = file["services"]
        for name, keys in changes.items():
            services[name].update(keys)
            if "image" in keys:
                del services[name]["build"]
        for name in self.routed:
            route = {"host": f"{name}.example", "port": PORTS[name]}
            services[name]["x-swarmpy"] = {"ingress": route, **services[name].get("x-swarmpy", {})}
        if "nginx" not in self.routed:
            del services["nginx"], file["configs"]
        path = self.directory / "compose.yaml"
        path.write_text(yaml.safe_dump(file))
        return self.swarmpy("stack", "deploy", "-c", str(path), "shop", check=False)

    def start(self) -> None:
        """Deploy a version, and wait until every host serves it on every route."""
        self.deploy_good_version()

        def serves(host: Host, name: str) -> bool:
            argv = ("curl", "-sm5", "-H", f"Host: {name}.example", f"http://{host.address}/")
            return host.exec(*argv, check=False) == f"version {self.serving}"

        until(
            lambda: all(serves(host, name) for host in self.cluster.hosts for name in self.routed),
            TIMEOUT_S,
            "every host serves every route",
        )

    def remove(self) -> None:
        self.swarmpy("stack", "rm", "--volumes", "shop")

    @contextlib.contextmanager
    def under_load(self, hosts: Sequence[Host] = ()) -> Iterator[Load]:
        """Send requests to `hosts`, or to all. Then check that acknowledged orders are stored."""
        names = [f"{name}.example" for name in self.routed]
        with Load(hosts or self.cluster.hosts, names).running() as load:
            yield load
        assert load.orders()
        assert load.orders() - set(self.query("select id from orders")) == set()

    def query(self, sql: str) -> list[str]:
        results = (
            Database(host, self.directory, "shop_db").query(sql) for host in self.cluster.hosts
        )
        [rows] = (rows for rows in results if rows is not None)
        return rows

    def steps(self, version: int) -> list[str]:
        """Return what the processes of a version have recorded, in order."""
        return self.query(f"select step from steps where version = {version} order by number")

    def containers(self, *services: str) -> set[str]:
        return {
            container
            for host in self.cluster.hosts
            for name in services
            for container in host.docker("ps", "-qf", f"label=swarmpy.service=shop_{name}").split()
        }

    def outcomes(self) -> list[str]:
        history = self.cluster.json(self.cluster.hosts[1], "stack", "history", "shop")
        return [row["outcome"] for row in history if row["outcome"] != "recorded"]

    def problems(self) -> set[tuple[str, str]]:
        """Return the name and reason of each problem in `status`, whose exit code must agree."""
        result = self.swarmpy("status", "--format", "json", check=False)
        problems = json.loads(result.stdout)["swarm"]["problems"]
        assert result.returncode == (4 if problems else 0)
        return {(problem["name"], problem["reason"]) for problem in problems}

    def until_outcome(self, expected: str) -> None:
        until(lambda: self.outcomes()[-1] != "in-progress", TIMEOUT_S, "the revision has ended")
        assert self.outcomes()[-1] == expected

    def deploy_good_version(self, **changes: dict[str, Any]) -> None:
        assert self.deploy(**changes).returncode == 0
        self.serving = self.version
        self.until_outcome("succeeded")

    def check_good_deployment(self, load: Load) -> None:
        """The migration runs once, then the new code starts, and then it alone responds."""
        self.deploy_good_version()
        self.check_serving(load)
        steps = self.steps(self.version)
        assert (steps[:2], sorted(steps[2:])) == (["migrate", "migrated"], ["web", "worker"])

    def check_failing_migration(self, load: Load) -> None:
        """The command says why it failed, and the services that depend on it are untouched."""
        before = self.containers("web", "worker")
        result = self.deploy(fault="migration")
        assert result.returncode == 4
        assert f"cannot add column v{self.version}: the table is locked" in result.stderr
        self.until_outcome("failed")
        self.check_serving(load)
        assert self.containers("web", "worker") == before
        assert set(self.steps(self.version)) == {"migrate"}
        assert "shop_migrate" in {name for name, _ in self.problems()}

    def check_serving(self, load: Load) -> None:
        assert load.next_responses() == {(200, f"version {self.serving}")}
