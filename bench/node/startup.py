"""The start-up time of the CLI and of a node, and the cost of an idle node."""

import os
import resource
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import psutil

from bench.node.systems import IMAGE, SWARMPY, System, docker_swarm, engine, swarmpy_node, until
from bench.process_usage import Cost, cpu_s, pss_mb, timed
from bench.report import row, title
from swarmpy import SyncClient
from swarmpy.pb.types_pb2 import NODE_ROLE_WORKER, NODE_STATE_READY
from tests.release.checkout import environment_for

STACK = f"""
services:
  web:
    image: {IMAGE}
    x-swarmpy: {{ingress: {{host: shop.example}}}}
    deploy: {{replicas: 5}}
"""
"""Five tasks on an overlay network, with an HTTP route."""
SETTLE_S = 10
MANAGER_ADDRESS = "10.95.0.3"
"""A second address on the network of scripts/sandbox."""
COMPLETING = {"_SWARMPY_COMPLETE": "complete_bash", "COMP_CWORD": "1", "COMP_WORDS": "swarmpy s"}
COMMANDS = {
    "swarmpy service ls": (["service", "ls"], {}, "<= 5"),
    "swarmpy get pods": (["get", "pods", "-n", "shop"], {}, "<= 5"),
    "swarmpy stack ps": (["stack", "ps", "shop"], {}, "<= 5"),
    "swarmpy --help": (["--help"], {}, "<= 3"),
    "completion of a command name": ([], COMPLETING, "<= 3"),
}
"""The arguments, the environment variables and the target of each command."""


def _trees(baseline: Path | None) -> dict[str, dict[str, str]]:
    """Return the environment variables that select each source tree, by the suffix of its rows."""
    return {"": {}} | ({", baseline": environment_for(baseline.resolve())} if baseline else {})


def _deploy(node: System) -> None:
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        file.write(STACK)
        file.flush()
        node.run("stack", "deploy", "-c", file.name, "shop")


def cli(*, quick: bool, baseline: Path | None = None) -> None:
    """The commands of `baseline`, another source tree, run in alternation, on the same node."""
    with swarmpy_node() as node:
        _deploy(node)
        commands = {"docker ps": (partial(engine().run, "ps"), "")}
        for name, (argv, variables, target) in COMMANDS.items():
            for suffix, tree in _trees(baseline).items():
                run = partial(timed, [SWARMPY, *argv], node.environment | variables | tree)
                commands[name + suffix] = run, "" if suffix else target
        rounds = [[run() for run, _ in commands.values()] for _ in range(5 if quick else 21)]
    title("CLI commands, and their wall time divided by that of docker ps")
    costs = [Cost.median(column) for column in zip(*rounds, strict=True)]
    for (name, (_, target)), cost in zip(commands.items(), costs, strict=True):
        row(name, f"{cost}, {cost.wall_s / costs[0].wall_s:.1f}", target)


def _children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def init(*, quick: bool) -> None:
    ours, theirs = [], []
    for _ in range(1 if quick else 5):
        began_s, before_s = time.monotonic(), _children_cpu_s()
        with swarmpy_node() as node, SyncClient.connect(node.environment["SWARMPY_HOST"]) as client:
            until(lambda: _has_ready_node(client))
            used_s = _children_cpu_s() - before_s + node.cpu_s()
            ours.append(Cost(time.monotonic() - began_s, used_s))
        began_s, before_s = time.monotonic(), _children_cpu_s() + engine().cpu_s()
        with docker_swarm() as docker:
            until(lambda: "Ready" in docker.output("node", "ls"))
            used_s = _children_cpu_s() + docker.cpu_s() - before_s
            theirs.append(Cost(time.monotonic() - began_s, used_s))
    title("From the command until the node is ready; CPU of the CLI and the daemon")
    row("swarmpy init", str(Cost.median(ours)), "2 s")
    row("docker swarm init, on a running engine", str(Cost.median(theirs)))


def _has_ready_node(client: SyncClient) -> bool:
    nodes = client.nodes().nodes
    return any(n.status.state == NODE_STATE_READY and n.description.engine for n in nodes)


def idle(*, quick: bool, baseline: Path | None = None) -> None:
    """The nodes of `baseline`, another source tree, are measured after those of this one."""
    title("An idle node with an overlay, a route and 5 tasks: PSS and CPU of all its processes")
    seconds = 10 if quick else 60
    for suffix, tree in _trees(baseline).items():
        with swarmpy_node(environment=tree) as manager:
            _deploy(manager)
            _show_idle({f"manager{suffix}": manager, "dockerd and containerd": engine()}, seconds)
        with _worker(tree) as (manager, worker):
            _deploy(manager)
            _show_idle({f"worker{suffix}": worker}, seconds)


IDLE_TARGETS = {"manager": "150 MB, 1%", "worker": "123 MB, 0.7%"}


def _show_idle(systems: dict[str, System], seconds: float) -> None:
    time.sleep(SETTLE_S)
    before_s = {pid: cpu_s(pid) for system in systems.values() for pid in system.pids()}
    time.sleep(seconds)
    shares = {pid: (cpu_s(pid) - used_s) / seconds for pid, used_s in before_s.items()}

    def usage(*pids: int) -> str:
        share = sum(shares[pid] for pid in pids)
        return f"{sum(map(pss_mb, pids)):.1f} MB, {share:.2%} of a core"

    for name, system in systems.items():
        row(name, usage(*system.pids()), IDLE_TARGETS.get(name, ""))
        for pid in system.pids() if system.program == SWARMPY else ():
            row(f"  {psutil.Process(pid).cmdline()[2]}", usage(pid))


@contextmanager
def _worker(environment: dict[str, str]) -> Iterator[tuple[System, System]]:
    """Yield a manager that runs no tasks and opens no HTTP ports, and a worker.

    They share the pages of their libraries, so the worker's PSS is lower than on its own host.
    """
    subprocess.run(["ip", "addr", "replace", f"{MANAGER_ADDRESS}/24", "dev", "lan0"], check=True)
    with swarmpy_node(
        *("init", "--advertise-addr", MANAGER_ADDRESS, "--listen-addr", MANAGER_ADDRESS),
        *("--runtime", "process", "--data-plane", "mesh", "--availability", "drain"),
        *("--http-port", "0", "--https-port", "0", "--metrics-port", "0"),
        environment=environment,
    ) as manager:
        with SyncClient.connect(manager.environment["SWARMPY_HOST"]) as client:
            token = client.create_token(NODE_ROLE_WORKER).secret
        with swarmpy_node(
            *("join", f"{MANAGER_ADDRESS}:2377", "--token", token, "--hostname", "worker"),
            *("--advertise-addr", "10.95.0.2", "--listen-addr", "10.95.0.2"),
            environment=environment,
        ) as worker:
            yield manager, worker


TIMED_QUICKSTART = """
docker image rm swarmpy/hello:1 swarmpy/hello:2 >/dev/null
TIMEFORMAT='%R %U %S'
{ time scripts/quickstart --once >&3 2>&3; } 3>&2 2>&1
"""


def quickstart() -> None:
    """Install with access to a package index, then run on a private network and engine."""
    repository = Path(__file__).parents[2]
    with tempfile.TemporaryDirectory() as root:
        timed(["git", "clone", "--quiet", repository, root])
        environment = os.environ | {"PIP_NO_CACHE_DIR": "1", "UV_NO_CACHE": "1"}
        install = timed([f"{root}/scripts/install"], environment)
        sandbox = [repository / "scripts/sandbox", "--engine", "bash", "-ec", TIMED_QUICKSTART]
        times = subprocess.check_output(sandbox, cwd=root, text=True).split()[-3:]
    wall_s, user_s, system_s = map(float, times)
    run = Cost(wall_s, user_s + system_s)
    title("scripts/quickstart --once on a fresh clone, with empty package caches")
    row("installation", str(install))
    row("build the image; start, deploy and remove five nodes", str(run))
    row("total", str(Cost(install.wall_s + run.wall_s, install.cpu_s + run.cpu_s)), "30 s")
