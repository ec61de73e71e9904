"""Measures the time to write nftables rules, in full and for one endpoint."""

import statistics
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import cycle

from swarmpy.core.network.routing import Listener, Vip
from swarmpy.dataplane.nftables.desired import Hop, Rules
from swarmpy.dataplane.nftables.kernel import NftablesKernel
from tests.dataplane.namespaces import NetnsHost

SUBNET = "10.64.0.0/10"
ENDPOINTS = 10
ROUNDS = 7
CHANGES = 100


@dataclass(frozen=True, slots=True)
class Time:
    what: str
    milliseconds: float


def measure() -> list[Time]:
    machine = NetnsHost("rules")
    try:
        return machine.inside(lambda: list(_times()))
    finally:
        machine.remove()


def _times() -> Iterator[Time]:
    kernel = NftablesKernel()
    for count in (10, 1000):
        for what, rules in (
            ("virtual addresses", Rules(virtual=_virtual(count))),
            ("published ports", Rules(published=_published(count))),
        ):
            yield Time(f"{count} {what} in one transaction", _median(_writer(kernel, rules)))
            for how, kept in (("replaced", ENDPOINTS), ("added or removed", ENDPOINTS - 1)):
                kernel.write(rules)
                turns = cycle([_with_another(rules, kept), rules])
                took = _median(lambda t=turns: _timed(lambda: kernel.write(next(t))), CHANGES)
                yield Time(f"one endpoint of {count} {what} {how}", took)
        kernel.remove()
    kernel.close()


def _writer(kernel: NftablesKernel, rules: Rules) -> Callable[[], float]:
    def write() -> float:
        kernel.remove()
        return _timed(lambda: kernel.write(rules))

    return write


def _virtual(count: int) -> dict[Vip, tuple[str, ...]]:
    return {
        Vip(f"10.64.{n // 250}.{n % 250}", SUBNET): tuple(
            f"10.{65 + slot}.{n // 250}.{n % 250}" for slot in range(ENDPOINTS)
        )
        for n in range(count)
    }


def _published(count: int) -> dict[Listener, tuple[Hop, ...]]:
    return {
        Listener("tcp", 1000 + n): tuple(
            Hop(f"192.0.2.{slot + 1}", 32768 + n, is_local=False) for slot in range(ENDPOINTS)
        )
        for n in range(count)
    }


def _with_another(rules: Rules, kept: int) -> Rules:
    """Return the rules with one service's last endpoint replaced, cut to `kept` endpoints."""
    field = "virtual" if rules.virtual else "published"
    each = getattr(rules, field)
    first, second, *_ = each
    return Rules(**{field: {**each, first: (*each[first][:-1], each[second][-1])[:kept]}})


def _timed(work: Callable[[], None]) -> float:
    began = time.perf_counter()
    work()
    return (time.perf_counter() - began) * 1e3


def _median(measured: Callable[[], float], rounds: int = ROUNDS) -> float:
    return statistics.median(measured() for _ in range(rounds))
