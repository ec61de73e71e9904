"""`service logs -f` on a real engine prints every line of every task once."""

import contextlib
import os
import subprocess
from collections import defaultdict
from pathlib import Path

import pytest

from tests.e2e.cluster import until
from tests.e2e.command_line import SWARMPY
from tests.e2e.local_swarm import LocalSwarm, local_swarm

pytestmark = pytest.mark.engine

SOON_S = 90.0
STACK = """
services:
  tick:
    image: swarmpy/hello:1
    pull_policy: never
    stop_grace_period: 1s
    entrypoint: [sh, -c, "id=$$(cat /proc/sys/kernel/random/uuid); n=0;
      while [ $$n != {lines} ]; do echo $$id $$n; n=$$((n+1)); sleep {pause_s}; done"]
    deploy: {{replicas: 0, restart_policy: {{delay: 1s}}, placement: {{constraints: [{where}]}}}}
"""


class Follower:
    """A running `logs -f` command whose lines end with a container's id and a counter."""

    def __init__(self, process: subprocess.Popen[bytes], path: Path) -> None:
        self.process, self.path = process, path

    def counters(self) -> dict[str, list[int]]:
        found = defaultdict(list)
        for line in self.path.read_text().split("\n")[:-1]:
            container, counter = line.split()[-2:]
            found[container].append(int(counter))
        return found

    def until_containers(self, count: int) -> None:
        until(lambda: len(self.counters()) >= count, SOON_S, f"lines of {count} containers")

    def until_more_lines(self) -> None:
        """Wait for new lines from the container that was seen last."""
        last, seen = list(self.counters().items())[-1]
        until(lambda: len(self.counters()[last]) > len(seen) + 5, SOON_S, "more lines")

    def assert_complete(self) -> None:
        for counters in self.counters().values():
            assert counters == list(range(len(counters)))


@contextlib.contextmanager
def following(swarm: LocalSwarm, *args: str):
    path = swarm.root / f"{'-'.join(args).replace('/', '-')}.out"
    environment = {**os.environ, "SWARMPY_HOST": swarm.host(1), "NO_COLOR": "1"}
    with (
        path.open("wb") as out,
        subprocess.Popen([SWARMPY, *args], stdout=out, env=environment) as process,
    ):
        try:
            yield Follower(process, path)
        finally:
            process.kill()


def deploy(swarm: LocalSwarm, stack: str, **values: object) -> None:
    file = swarm.root / "stack.yml"
    file.write_text(STACK.format(**values))
    swarm.must("stack", "deploy", "-c", str(file), stack)


@pytest.fixture(scope="module")
def swarm():
    with local_swarm(workers=1) as started_swarm:
        yield started_swarm


def test_scaling_updating_reconnecting_and_removing(swarm):
    deploy(swarm, "long", lines=-1, pause_s=0.2, where="node.role==worker")
    with following(swarm, "service", "logs", "-f", "long_tick") as follower:
        swarm.must("service", "scale", "long_tick=1")
        follower.until_containers(1)
        swarm.must("service", "update", "--force", "long_tick")
        follower.until_containers(2)
        for number in (2, 1):  # the task's node, then the leader
            swarm.stop(number)
            swarm.start(number)
            try:
                follower.until_more_lines()
            except AssertionError as error:
                error.add_note("".join(swarm.run(*x).stdout for x in (["events"], ["status"])))
                raise
        swarm.must("service", "scale", "long_tick=3")
        follower.until_containers(4)
        swarm.must("stack", "rm", "long")
        assert follower.process.wait(SOON_S) == 0
        follower.assert_complete()
        assert "long_tick.3@n2" in follower.path.read_text()


def test_tasks_that_exit_at_once_and_are_restarted(swarm):
    deploy(swarm, "short", lines=3, pause_s=0, where="node.role==worker")
    with following(swarm, "service", "logs", "-f", "short_tick") as follower:
        swarm.must("service", "scale", "--detach", "short_tick=1")
        follower.until_containers(4)
        assert list(follower.counters().values())[:3] == [[0, 1, 2]] * 3
        swarm.must("stack", "rm", "short")
