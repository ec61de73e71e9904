"""Real daemons: a leader whose disk fills up, and a leader that is frozen."""

import asyncio
import contextlib
import errno
import itertools
import os
import signal
import subprocess
import time
from pathlib import Path

import pytest

from swarmpy import Client, SyncClient
from swarmpy.daemon.lifecycle.processes import traffic_pids
from swarmpy.errors import OutcomeUnknown, StorageFull
from tests.e2e.cluster import until
from tests.e2e.loopback import LoopbackSwarm, loopback_swarm

FAILOVER_S = 20.0
"""Far above the expected 5 s, for loaded machines, and below the 30 s deadline of a call."""
NAMES = (f"c{number}" for number in itertools.count())


@contextlib.contextmanager
def small_disk(swarm: LoopbackSwarm, number: int):
    """Put a node's state directory and its log on a tmpfs."""
    if os.geteuid() != 0:
        pytest.skip("mounting a tmpfs needs root")
    disk, state = swarm.root / f"disk{number}", swarm.dir(number)
    disk.mkdir()
    state.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m", "tmpfs", disk], check=True)
    (disk / "state").mkdir(mode=0o700)
    subprocess.run(["mount", "--bind", disk / "state", state], check=True)
    (swarm.root / f"n{number}.log").symlink_to(disk / "daemon.log")
    try:
        yield disk
    finally:
        subprocess.run(["umount", "--lazy", state, disk], check=True)


def fill(directory: Path) -> Path:
    """Use all free space, including what is left of the log file's last page."""
    filler = directory / "filler"
    for path in (filler, directory / "daemon.log"):
        with path.open("ab", buffering=0) as file, pytest.raises(OSError, match="No space") as full:
            file.writelines(itertools.repeat(b"\n" * 4096))
        assert full.value.errno == errno.ENOSPC
    return filler


def three_managers(swarm: LoopbackSwarm) -> None:
    swarm.init(1)
    swarm.join(2, "manager")
    swarm.join(3, "manager")
    swarm.until_ready(1, managers=3, nodes=3)


def leader_of(client: SyncClient) -> int:
    listed = client.nodes()
    (leader,) = (node for node in listed.nodes if node.id == listed.leader_id)
    return int(leader.description.hostname.removeprefix("n"))


def write_until_refused(client: SyncClient) -> StorageFull:
    for _ in range(50):
        try:
            client.create_config(next(NAMES), bytes(100_000))
        except StorageFull as error:
            return error
    raise AssertionError("the disk never filled up")


def written(client: SyncClient) -> bool:
    with contextlib.suppress(StorageFull, OutcomeUnknown):
        client.create_config(next(NAMES), bytes(100_000))
        return True
    return False


def test_a_leader_with_a_full_disk_is_replaced_and_catches_up_later():
    with loopback_swarm() as swarm, small_disk(swarm, 1) as disk:
        three_managers(swarm)
        with SyncClient.connect(swarm.host(1)) as client:
            assert leader_of(client) == 1
            filler = fill(disk)
            assert "manager n1 (" in write_until_refused(client).message
            refused_at = time.monotonic()
            until(lambda: written(client), 60, "writes resume")
            print(f"writes resumed after {time.monotonic() - refused_at:.2f} s")
            successor = leader_of(client)
            assert successor != 1
            until(
                lambda: "raft_follower_stalled" in swarm.log_tail(successor, 1000),
                60,
                "the new leader warns about the full node",
            )
            filler.unlink()
            until(lambda: "raft_disk_has_room" in swarm.log_tail(1, 1000), 60, "n1 has space")
            (event,) = (
                line for line in swarm.log_tail(1, 1000).splitlines() if "raft_disk_full" in line
            )
            assert '"hostname": "n1"' in event
            swarm.kill(successor)  # the quorum now needs n1
            until(lambda: written(client), 60, "n1 has caught up")


def test_a_single_manager_with_a_full_disk_refuses_writes_and_serves_reads():
    with loopback_swarm() as swarm, small_disk(swarm, 1) as disk:
        swarm.init(1)
        swarm.until_ready(1, managers=1, nodes=1)  # a full disk cannot store the hostname
        filler = fill(disk)
        with SyncClient.connect(swarm.host(1)) as client:
            write_until_refused(client)
            result = swarm.swarmpy(1, "config", "create", "big", "-", stdin="x" * 200_000, code=1)
            assert "manager n1 (" in result.stderr
            assert leader_of(client) == 1
            filler.unlink()
            assert written(client)


async def write_and_watch(clients: dict[str, Client], fault) -> dict[str, float]:
    """Return how long each client's write, read and watch took to work after `fault()`."""
    watches = {name: client.watch(["configs"]) for name, client in clients.items()}
    for watch in watches.values():
        await anext(watch)
    took: dict[str, float] = {}
    fault()
    started_at = time.monotonic()

    async def timed(name: str, work) -> None:
        await work
        took[name] = round(time.monotonic() - started_at, 2)

    async def write(client: Client) -> None:
        while True:
            with contextlib.suppress(OutcomeUnknown):
                await client.create_config(next(NAMES), b"x")
                return

    async with asyncio.timeout(FAILOVER_S), asyncio.TaskGroup() as group:
        for name, client in clients.items():
            group.create_task(timed(f"{name}: write", write(client)))
            group.create_task(timed(f"{name}: read", client.nodes()))
            group.create_task(timed(f"{name}: watch", anext(watches[name])))
    for watch in watches.values():
        await watch.aclose()
    return took


async def fail_over(swarm: LoopbackSwarm, leader: int, fault) -> dict[str, float]:
    follower = leader % 3 + 1
    api = {number: f"{swarm.address(number)}:2378" for number in (1, 2, 3)}
    addresses = {
        "leader only": api[leader],
        "leader first": f"{api[leader]},{api[follower]}",
        "follower": api[follower],
        "follower's socket": swarm.host(follower),
    }
    async with contextlib.AsyncExitStack() as stack:
        clients = {
            name: await stack.enter_async_context(
                await Client.connect(address, identity=swarm.dir(follower))
            )
            for name, address in addresses.items()
        }
        return await write_and_watch(clients, fault)


def test_connected_clients_leave_a_frozen_leader():
    with loopback_swarm() as swarm:
        three_managers(swarm)
        with SyncClient.connect(swarm.host(1)) as client:
            leader = leader_of(client)
        direct = f"{swarm.address(leader)}:2378"
        with SyncClient.connect(direct, identity=swarm.dir(leader)) as idle:
            pids = *traffic_pids(swarm.dir(leader)), swarm.pid(leader)  # with its watchdog
            took = asyncio.run(
                fail_over(swarm, leader, lambda: [os.kill(pid, signal.SIGSTOP) for pid in pids])
            )
            started_at = time.monotonic()
            idle.create_config("idle", b"x")  # never sent to the frozen leader, so not in doubt
            took["idle SyncClient: write"] = round(time.monotonic() - started_at, 2)
        print(took)
        assert max(took.values()) < FAILOVER_S
