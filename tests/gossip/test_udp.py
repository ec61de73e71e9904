import asyncio
import socket

import pytest

from swarmpy.errors import WrongState
from swarmpy.gossip.udp import ENTRIES_PER_ITERATION, PACKETS_PER_ITERATION, UdpSocket, sockaddr


async def batch_sizes(sender: UdpSocket, packets: int, entries: int) -> list[int]:
    """Send packets with `entries` entries each; return how many were read per loop iteration."""
    turns: list[int] = []
    receiver = UdpSocket("127.0.0.1:0")
    taken = 0

    def take(_data: bytes, _source: tuple[str, int]) -> int:
        nonlocal taken
        taken += 1
        return entries

    for _ in range(packets):
        assert sender.send(receiver.address, b"x")
    receiver.open(take)
    async with asyncio.timeout(10):
        while sum(turns) < packets:
            before = taken
            await asyncio.sleep(0)
            turns.append(taken - before)
    receiver.close()
    return [turn for turn in turns if turn]


@pytest.mark.parametrize(
    ("entries", "most"), [(1, PACKETS_PER_ITERATION), (50, ENTRIES_PER_ITERATION // 50), (1000, 1)]
)
async def test_reads_per_loop_iteration_are_bounded(entries: int, most: int) -> None:
    sender = UdpSocket("127.0.0.1:0")
    turns = await batch_sizes(sender, 130, entries)
    sender.close()
    assert sum(turns) == 130
    assert max(turns) == most


@pytest.mark.parametrize(
    "address", ["localhost:1", "127.0.0.1:0", "nonsense", "", "[::1]", "::1:5"]
)
async def test_send_rejects_invalid_addresses(address: str) -> None:
    sender = UdpSocket("127.0.0.1:0")
    assert not sender.send(address, b"x")
    sender.close()


async def test_send_errors_count_as_packet_loss() -> None:
    sender = UdpSocket("127.0.0.1:0")
    assert not sender.send("127.0.0.1:9", bytes(70_000))
    assert not sender.send("[::1]:9", b"the other family")
    sender.close()


async def test_an_address_in_use_raises() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        other.bind(("127.0.0.1", 0))
        with pytest.raises(WrongState, match="cannot listen on"):
            UdpSocket(f"127.0.0.1:{other.getsockname()[1]}")


def test_ipv6_addresses_are_parsed() -> None:
    assert sockaddr("[fe80::1]:7947") == ("fe80::1", 7947)
