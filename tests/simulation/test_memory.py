"""Managers and agents keep nothing of objects that were removed.

A cycle creates objects under new names, uses them and removes them. The live objects are counted
after a warm-up, and again after N and 2N cycles. bench/soak does the same with real processes.
"""

import re

import pytest

from bench.soak.census import steady_growth, take_census
from swarmpy.manifest.load import load_stack
from swarmpy.pb import control_pb2 as api
from tests.support.builders import cron_job_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

pytestmark = pytest.mark.slow

CYCLES = 2
STACK = """
services:
  web:
    image: $NAME:$VERSION
    ports: ["8080:80"]
    secrets: [key]
    deploy: {replicas: 2}
    x-swarmpy: {ingress: $NAME.example}
  db:
    image: db:1
    volumes: ["data:/data"]
  crash:
    image: crash:1
    labels: {fake.exit_after_s: "1", fake.exit_code: "1"}
  refused:
    image: refused:1
    labels: {fake.refuse: no image}
  pending:
    image: pending:1
    deploy: {resources: {reservations: {cpus: "100"}}}
volumes: {data: {}}
secrets: {key: {environment: VERSION}}
"""
BOUNDED = (
    r"swarmpy\.testing\.",  # the fakes and the checkers keep records
    r".*\[\d+\]$",  # caches with a capacity
    r".*\.(Spec|File)References?$",  # the values of one of them, `_references_in`
    r".*\.RaftLog\.entries",  # snapshot_entries
    r".*\.Store\._recent",  # DEDUPLICATION_WINDOW
    r".*\.IdSource\._batch",  # a buffer of fixed size that is refilled
    r".*\._requeue_heap",  # MAX_STALE_REQUEUES
    r".*\.TaskHistory\._times_ms",  # SAMPLES_MAX
    r".*\.(MetricArchive\._unwritten\[\]|Period|PeriodValues)$",  # UNWRITTEN_MAX; there is no disk
)
"""What is still filling after so few cycles, each with the constant that limits it."""


async def cycle(swarm, client, file, name):
    watch = client.Watch(api.WatchRequest())
    await watch.read()
    await client.CreateCronJob(api.CreateCronJobRequest(spec=cron_job_spec(name, "@yearly")))
    await client.RunCronJob(api.RunCronJobRequest(cron_job=name))
    for version in "12":
        spec = load_stack([file], name=name, environment={"NAME": name, "VERSION": version}).spec
        await client.DeployStack(api.DeployStackRequest(spec=spec))
        await swarm.run_for(5)
    logs = client.Logs(api.LogsRequest(target=f"{name}_web", options={"follow": True}))
    await swarm.run_for(1)
    logs.cancel()
    watch.cancel()
    await client.RemoveCronJob(api.RemoveCronJobRequest(cron_job=name))
    await client.RemoveStack(api.RemoveStackRequest(stack=name, volumes=True))
    await swarm.run_for(15)


@pytest.mark.long
def test_no_count_rises_from_n_to_2n_cycles(tmp_path, monkeypatch):
    monkeypatch.setattr("swarmpy.store.apply.EVENTS_KEPT", 5)  # the warm-up fills the table
    file = tmp_path / "stack.yaml"
    file.write_text(STACK)

    async def main(_rng):
        async with Swarm(1, managers=1, workers=1) as swarm:
            client, censuses = swarm.client(), []
            for batch in range(3):
                for number in range(CYCLES):
                    await cycle(swarm, client, file, f"s{batch}x{number}")
                await swarm.run_for(60)
                for host in swarm.hosts.values():  # the fakes record every task and table
                    host.runtime.made.clear()
                    del host.data_plane.tables[:-1], host.loopback_proxy.tables[:-1]
                censuses.append(take_census())
            return censuses

    leaks = {
        name: count
        for name, count in steady_growth(run(main, 1)).items()
        if name.startswith("swarmpy.") and not re.match("|".join(BOUNDED), name)
    }
    assert not leaks, "\n".join(f"{name}: {count:+}" for name, count in leaks.items())
