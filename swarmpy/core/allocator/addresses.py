"""IP address management: tracks the free and the used addresses of each subnet."""

import ipaddress
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from swarmpy.core.model.slots import SlotKey, slot_key
from swarmpy.core.model.task import is_live
from swarmpy.pb.objects_pb2 import NetworkAddress, Task

RESERVED = 2
"""Addresses at the end of every subnet that are not handed out: the default gateway, and the
broadcast address. If a network has another gateway, a task can request the first of them.
"""

PREFIX_MAX = 29
"""The smallest subnet: 8 addresses, of which tasks get 5."""


class AddressPool:
    """The free addresses of one subnet.

    Allocation continues after the highest address in use and then wraps around. A freed address is
    therefore not reused immediately, while peers may still have it cached.
    """

    def __init__(
        self,
        subnet: str,
        taken: Iterable[str],
        reserved: Iterable[str] = (),
        held: Iterable[int] = (),
        *,
        gateway: str,
    ) -> None:
        """`reserved` addresses are only allocated on request. `held` ones are taken, as
        integers.
        """
        self._subnet = ipaddress.IPv4Network(subnet)
        self._first = int(self._subnet.network_address) + 1
        self._last = int(self._subnet.broadcast_address) - 1
        self._gateway = to_int(gateway)
        self._taken = {*held, *map(to_int, taken)}
        # The last address is the gateway, or the gateway was moved for a task that requests it.
        self._reserved = {*map(to_int, reserved), self._gateway, self._last}
        self._spared: list[int] = []
        unavailable = sorted(self._taken | self._reserved)
        within = bisect_right(unavailable, self._last) - bisect_left(unavailable, self._first)
        self._free_count = self._last - self._first + 1 - within
        self._next = max(self._taken - {self._last}, default=self._first - 1) + 1

    @property
    def size(self) -> int:
        """The total number of addresses that tasks can use: all hosts except the gateway."""
        return self._last - self._first

    def spare(self, addresses: Iterable[int]) -> None:
        """Allocate these addresses only on request, or when no other one is free."""
        spared = set(addresses) - self._taken - self._reserved
        self._spared += sorted(spared)
        self._reserved |= spared
        self._free_count -= len(spared)

    def allocate(self) -> str | None:
        """Allocate a free address and return it in CIDR form, or None if there is none."""
        if self._free_count <= 0:
            spared = next((one for one in self._spared if one not in self._taken), None)
            return None if spared is None else self.allocate_specific(to_text(spared))
        address = max(self._next, self._first)
        while address in self._taken or address in self._reserved or address > self._last:
            address = self._first if address >= self._last else address + 1
        self._taken.add(address)
        self._free_count -= 1
        self._next = address + 1
        return f"{to_text(address)}/{self._subnet.prefixlen}"

    def unavailable_reason(self, address: str) -> str:
        """Return why a requested address cannot be allocated, or "" if it can."""
        if to_int(address) == self._gateway or not self._first <= to_int(address) <= self._last:
            return f"is not an assignable address in {self._subnet}"
        return "is already in use" if to_int(address) in self._taken else ""

    def allocate_specific(self, address: str) -> str:
        """Allocate a specific address, which must be available, and return it in CIDR form."""
        assert not self.unavailable_reason(address)
        self._taken.add(to_int(address))
        self._free_count -= to_int(address) not in self._reserved
        return f"{address}/{self._subnet.prefixlen}"

    def release(self, address: str) -> None:
        """Release an allocated address."""
        self._taken.discard(to_int(address))
        self._free_count += to_int(address) not in self._reserved


class _EndedTask(NamedTuple):
    sequence: int
    address: int


class HeldAddresses:
    """The addresses that tasks hold in each network: loaded once, then updated incrementally."""

    def __init__(self, tasks_in: Callable[[str], Iterable[Task]]) -> None:
        """The callback returns the tasks that have an address in the network with a given id."""
        self._tasks_in = tasks_in
        self._numbers: dict[str, dict[tuple[str, str], int]] = {}
        """Network id -> (task id, address) -> the address as an integer."""
        self._ended: dict[str, dict[tuple[str, SlotKey], _EndedTask]] = {}
        """Network id -> (service id, slot) -> its latest task that has terminated."""

    def of(self, network_id: str) -> Iterable[int]:
        if network_id not in self._numbers:
            self._numbers[network_id], self._ended[network_id] = {}, {}
            for task in self._tasks_in(network_id):
                self.apply_change(None, task)
        return self._numbers[network_id].values()

    def last_used(self, network_id: str) -> Iterator[int]:
        """Yield the address that each slot used last. A container that is kept needs it again."""
        self.of(network_id)
        return (ended.address for ended in self._ended[network_id].values())

    def forget(self, network_id: str) -> None:
        """Drop a network's addresses. They are loaded again if it still exists."""
        self._numbers.pop(network_id, None)
        self._ended.pop(network_id, None)

    def apply_change(self, old: Task | None, new: Task | None) -> None:
        """Apply one task change. Changes must arrive in order."""
        if not self._numbers:
            return
        if old is not None:
            for held in held_addresses((old,)):
                self._numbers.get(held.network_id, {}).pop((old.id, held.address), None)
        if new is not None:
            for held in held_addresses((new,)):
                if held.network_id in self._numbers:
                    self._numbers[held.network_id][new.id, held.address] = to_int(held.address)
        if (task := new or old) is not None and not is_live(task):
            self._record_end(task, is_deleted=new is None)

    def _record_end(self, task: Task, *, is_deleted: bool) -> None:
        key = task.service_id, slot_key(task)
        for used in task.addresses:
            ended = self._ended.get(used.network_id, {})
            if key in ended and ended[key].sequence > task.sequence:
                continue
            if is_deleted:
                ended.pop(key, None)
            else:
                ended[key] = _EndedTask(task.sequence, to_int(used.address))


def held_addresses(tasks: Iterable[Task]) -> Iterator[NetworkAddress]:
    """Yield the addresses of the tasks that have not terminated."""
    for task in tasks:
        if task.addresses and is_live(task):
            yield from task.addresses[:]


def to_int(address: str) -> int:
    return int.from_bytes(map(int, address.partition("/")[0].split(".")))


def to_text(address: int) -> str:
    return str(ipaddress.IPv4Address(address))
