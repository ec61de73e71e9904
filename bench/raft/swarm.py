"""Runs three manager daemons on loopback addresses."""

import asyncio
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from swarmpy import Client
from swarmpy.daemon.bootstrap import prepare_first, prepare_joining
from swarmpy.daemon.keys.key_choice import KeyOptions
from swarmpy.daemon.settings import Settings
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER

MANAGERS = 3
START_S = 60.0


@dataclass
class Manager:
    settings: Settings
    process: subprocess.Popen[bytes]

    @property
    def address(self) -> str:
        return f"unix://{self.settings.socket_path}"

    def restart(self) -> None:
        """Start the daemon again after it has exited."""
        self.process = _start(self.settings)


@asynccontextmanager
async def swarm(root: Path) -> AsyncIterator[Client]:
    """Yield a client of the first manager, the leader, once all three are members."""
    async with managers(root) as (client, _):
        yield client


@asynccontextmanager
async def managers(root: Path) -> AsyncIterator[tuple[Client, list[Manager]]]:
    """Like `swarm`, and also yield the managers."""
    started: list[Manager] = []
    try:
        first = await asyncio.to_thread(_prepare_first, root)
        started.append(Manager(first, _start(first)))
        async with asyncio.timeout(START_S):
            while not first.socket_path.exists():
                await asyncio.sleep(0.05)
        async with await Client.connect(started[0].address) as client:
            for number in range(2, MANAGERS + 1):
                token = (await client.create_token(NODE_ROLE_MANAGER)).secret
                joined = await asyncio.to_thread(
                    prepare_joining,
                    _settings(root, number),
                    first.raft_address,
                    token,
                    _key(root, number),
                )
                started.append(Manager(joined.settings, _start(joined.settings)))
            await _until_members(client, MANAGERS)
            yield client, started
    finally:
        for manager in started:
            manager.process.terminate()
        for manager in started:
            manager.process.wait()


def _prepare_first(root: Path) -> Settings:
    return prepare_first(_settings(root, 1), _key(root, 1)).settings


def _key(root: Path, number: int) -> KeyOptions:
    return KeyOptions(f"file:{root}/key{number}")


def _settings(root: Path, number: int) -> Settings:
    address = f"127.0.0.{40 + number}"
    state_dir = root / f"manager{number}"
    return Settings(
        state_dir=state_dir,
        advertise_address=address,
        listen_address=address,
        published_address=address,
        runtime="process",
        socket_path=state_dir / "swarmpy.sock",
    )


def _start(settings: Settings) -> subprocess.Popen[bytes]:
    argv = [sys.executable, "-m", "swarmpy.daemon", str(settings.state_dir)]
    with (settings.state_dir / "daemon.log").open("ab") as log:
        return subprocess.Popen(argv, stdout=log, stderr=log)


async def _until_members(client: Client, count: int) -> None:
    async with asyncio.timeout(START_S):
        while len((await client.nodes()).manager_ids_reachable) < count:
            await asyncio.sleep(0.1)
