"""Compares control API writes of 100 objects per call with single puts to etcd."""

import asyncio
import itertools
import statistics
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator

from bench.raft.etcd import Etcd
from bench.raft.report import row
from bench.raft.slices import VALUE_BYTES
from swarmpy import Client
from swarmpy.pb.specs_pb2 import ConfigSpec, StackSpec

OBJECTS = 100
CALLERS = 4


async def bulk(client: Client, etcd: Etcd, rounds: int, seconds: float) -> None:
    names = (f"stack{number}" for number in itertools.count())
    calls: dict[str, Callable[[str], Awaitable[object]]] = {
        "created": lambda name: client.create_configs(_configs(name)),
        "deployed": lambda name: client.deploy(StackSpec(name=name, configs=_configs(name))),
    }
    for how, call in calls.items():
        _warming_up, *pairs = [
            (await _rate(call, names, seconds), (await etcd.load(OBJECTS, seconds)).commits_per_s)
            for _ in range(1 + rounds)
        ]
        ratio = statistics.median(mine / etcd_rate for mine, etcd_rate in pairs)
        row(f"{OBJECTS} {how} a call", *map(_format, zip(*pairs, strict=True)), ratio, ">= 2x")


async def _rate(
    call: Callable[[str], Awaitable[object]], names: Iterator[str], seconds: float
) -> float:
    """Call with new names for `seconds`; return the objects written per second."""
    began = time.perf_counter()
    end = began + seconds
    completed = 0

    async def one() -> None:
        nonlocal completed
        while time.perf_counter() < end:
            await call(next(names))
            completed += 1

    async with asyncio.TaskGroup() as tasks:
        for _ in range(CALLERS):
            tasks.create_task(one())
    return completed * OBJECTS / (time.perf_counter() - began)


def _configs(name: str) -> list[ConfigSpec]:
    contents = name.encode().ljust(VALUE_BYTES, b".")
    return [ConfigSpec(name=f"{name}-config{number}", data=contents) for number in range(OBJECTS)]


def _format(rates: Iterable[float]) -> str:
    return f"{statistics.median(rates):,.0f} objects/s"
