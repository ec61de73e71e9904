"""Detects changes to the nftables ruleset of this network namespace, or to one table.

It uses netlink directly, because libnftables reads the elements of all tables to list even the
smallest one. That takes a third of a second with 1,000 services.
Source: linux/netfilter/nf_tables.h.
"""

from collections.abc import Iterator
from typing import Final

from swarmpy.dataplane.netlink import (
    Message,
    Netlink,
    attribute,
    attributes,
    iter_attributes,
)

_NFTABLES: Final = 10 << 8
_GET_TABLE, _GET_CHAIN, _GET_RULE, _GET_SET, _GET_ELEMENTS, _GET_GENERATION = 1, 4, 7, 10, 13, 16
_GENERATION = _TABLE = 1
_CHAIN, _SET, _ELEMENTS = 2, 2, 3
_FAMILIES: Final = {"inet": 1, "ip": 2, "ip6": 10}


def generation(netfilter: Netlink) -> int:
    """Return the ruleset generation, which every change increments. Raises OSError."""
    reply = netfilter.request(Message(_NFTABLES | _GET_GENERATION, 0, bytes(4)))
    return int.from_bytes(attributes(reply[4:])[_GENERATION], "big")


def fingerprint(netfilter: Netlink, table: str) -> int:
    """Return a hash of a table such as "ip swarmpy", or 0 if it does not exist.

    The value is only meaningful within this process. Raises OSError.
    """
    return sum(map(hash, _parts(netfilter, *table.split())))


def table_names(netfilter: Netlink, family: str) -> list[str]:
    """Return the names of the tables of a family such as "ip". Raises OSError."""
    request = Message(_NFTABLES | _GET_TABLE, 0, bytes([_FAMILIES[family], 0, 0, 0]))
    names = (attributes(body[4:])[_TABLE] for body in netfilter.dump(request))
    return [name.rstrip(b"\0").decode(errors="replace") for name in names]


def chain_rules(netfilter: Netlink, table: str, chain: str) -> list[bytes]:
    """Return the raw rules of a chain; none if it does not exist. Raises OSError."""
    family, name = table.split()
    names = attribute(_TABLE, f"{name}\0".encode()) + attribute(_CHAIN, f"{chain}\0".encode())
    header = bytes([_FAMILIES[family], 0, 0, 0])
    return netfilter.snapshot(Message(_NFTABLES | _GET_RULE, 0, header + names))


def _parts(netfilter: Netlink, family: str, table: str) -> Iterator[object]:
    name = f"{table}\0".encode()
    of_table = bytes([_FAMILIES[family], 0, 0, 0]) + attribute(_TABLE, name)

    def listed(message_type: int, filters: bytes = b"") -> list[dict[int, bytes]]:
        bodies = netfilter.dump(Message(_NFTABLES | message_type, 0, of_table + filters))
        return [attrs for body in bodies if (attrs := attributes(body[4:]))[_TABLE] == name]

    tables = listed(_GET_TABLE)
    if not tables:
        return
    sets = listed(_GET_SET)
    for part in (*tables, *listed(_GET_CHAIN), *listed(_GET_RULE), *sets):
        yield tuple(part.items())
    for nft_set in sets:
        for batch in listed(_GET_ELEMENTS, attribute(_SET, nft_set[_SET])):
            yield from (
                (nft_set[_SET], element) for _, element in iter_attributes(batch[_ELEMENTS])
            )
