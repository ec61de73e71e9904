"""What is asked, who asks, and what the answer is, as values."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeAlias

TTL_S = 1
"""How long an answer about the swarm may be kept: a task that ended is asked for no longer."""


@dataclass(frozen=True, slots=True)
class Asker:
    """What decides which services a container sees, and which of them a short name means."""

    networks: tuple[str, ...]
    """Ids; of two that lead to the same task, the earlier is taken."""
    stack: str = ""
    """Its own; empty is none."""


@dataclass(frozen=True, slots=True, order=True)
class AddressRecord:
    """A or AAAA, as the address is."""

    address: str


@dataclass(frozen=True, slots=True, order=True)
class PointerRecord:
    """PTR: what an address is called."""

    name: str


@dataclass(frozen=True, slots=True, order=True)
class ServiceRecord:
    """SRV: where one port of a service answers."""

    port: int
    name: str


Record: TypeAlias = AddressRecord | PointerRecord | ServiceRecord


@dataclass(frozen=True, slots=True)
class Answer:
    """What to say of a name that the swarm answers for."""

    records: tuple[Record, ...] = ()
    """Of the kind that was asked for; none of a name that exists: it has others."""
    exists: bool = True
    further: tuple[tuple[str, AddressRecord], ...] = ()
    """The addresses of the names in `records`."""
    instead: str = ""
    """It stands for this name, of which only others know."""


NO_SUCH_NAME = Answer(exists=False)
