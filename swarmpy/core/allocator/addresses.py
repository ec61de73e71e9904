"""IP address management: tracks the free and the used addresses of each subnet."""

from __future__ import annotations

import ipaddress
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator

from swarmpy.core.model.task import is_live
from swarmpy.pb.objects_pb2 import NetworkAddress, Task

RESERVED = 2
"""Addresses at the end of every subnet that tasks never get: the gateway, which is the same on
every node, and the broadcast address.
"""

PREFIX_MAX = 29
"""The smallest subnet: 8 addresses, of which tasks get 5."""


class FreeAddresses:
    """The free addresses of one subnet.

    Allocation continues after the highest address in use and then wraps around. A freed address is
    therefore not reused immediately, while peers may still have it cached.
    """

    def __init__(
        self, subnet: str, taken: Iterable[str], kept: Iterable[str] = (), held: Iterable[int] = ()
    ) -> None:
        """`reserved` addresses are only allocated on request. `held` ones are taken, as
        integers.
        """
        self._subnet = ipaddress.IPv4Network(subnet)
        self._first = int(self._subnet.network_address) + 1
        self._last = int(self._subnet.broadcast_address) - RESERVED
        self._taken = {*held, *map(_number, taken)}
        self._kept = {_number(address) for address in kept}
        gone = sorted(self._taken | self._kept)
        self._left = self.size - (bisect_right(gone, self._last) - bisect_left(gone, self._first))
        self._next = max(self._taken, default=self._first - 1) + 1

    @property
    def size(self) -> int:
        """The total number of addresses that tasks can use."""
        return self._last - self._first + 1

    def take(self) -> str | None:
        """Allocate a free address and return it in CIDR form, or None if there is none."""
        if self._left <= 0:
            return None
        address = max(self._next, self._first)
        while address in self._taken or address in self._kept or address > self._last:
            address = self._first if address >= self._last else address + 1
        self._taken.add(address)
        self._left -= 1
        self._next = address + 1
        return f"{ipaddress.IPv4Address(address)}/{self._subnet.prefixlen}"

    def why_not(self, address: str) -> str:
        """Return why a requested address cannot be allocated, or "" if it can."""
        if not self._first <= _number(address) <= self._last:
            return f"is not an assignable address in {self._subnet}"
        return "is already in use" if _number(address) in self._taken else ""

    def take_this(self, address: str) -> str:
        """Allocate a specific address, which must be available, and return it in CIDR form."""
        assert not self.why_not(address)
        self._taken.add(_number(address))
        self._left -= _number(address) not in self._kept
        return f"{address}/{self._subnet.prefixlen}"

    def give_back(self, address: str) -> None:
        """Release an allocated address."""
        self._taken.discard(_number(address))
        self._left += _number(address) not in self._kept


class HeldAddresses:
    """The addresses that tasks hold in each network: loaded once, then updated incrementally."""

    def __init__(self, holding: Callable[[str], Iterable[Task]]) -> None:
        """The callback returns the tasks that have an address in the network with a given id."""
        self._holding = holding
        self._numbers: dict[str, dict[tuple[str, str], int]] = {}
        """Network id -> (task id, address) -> the address as an integer."""

    def of(self, network_id: str) -> Iterable[int]:
        if network_id not in self._numbers:
            self._numbers[network_id] = {}
            for task in self._holding(network_id):
                self.follow(None, task)
        return self._numbers[network_id].values()

    def follow(self, old: Task | None, new: Task | None) -> None:
        """Apply one task change. Changes must arrive in order."""
        if old is not None:
            for held in held_addresses((old,)):
                self._numbers.get(held.network_id, {}).pop((old.id, held.address), None)
        if new is not None:
            for held in held_addresses((new,)):
                if held.network_id in self._numbers:
                    self._numbers[held.network_id][new.id, held.address] = _number(held.address)


def held_addresses(tasks: Iterable[Task]) -> Iterator[NetworkAddress]:
    """Yield the addresses of the tasks that have not terminated."""
    for task in tasks:
        if task.addresses and is_live(task):
            yield from task.addresses[:]


def _number(address: str) -> int:
    return int.from_bytes(map(int, address.partition("/")[0].split(".")))
