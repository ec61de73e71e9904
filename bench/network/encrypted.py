"""Compares unencrypted and encrypted overlays between containers on two hosts."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from bench.network.path import Figure, bulk_gb_s, compare, round_trip_us, serving
from swarmpy.dataplane.overlay.wireguard import CARRIERS
from swarmpy.interfaces import Bridge
from tests.dataplane.namespaces import Machine
from tests.dataplane.wireguard.machines import End, two_machines

BULK_BYTES = 32 << 20


def measure() -> Iterator[Figure]:
    """Yield all figures, using the fastest WireGuard backend available."""
    with two_machines(CARRIERS, CARRIERS) as open_, two_machines(CARRIERS, CARRIERS) as encrypted:
        _connect(open_, is_encrypted=False)
        _connect(encrypted, is_encrypted=True)
        words = encrypted[0].overlay.tunnel.words
        with serving(open_[1].container, open_[1].inner), \
             serving(encrypted[1].container, encrypted[1].inner):  # fmt: skip
            for what, work in (
                (f"bulk, Gbit/s, {words}", _bulk_gbit_s),
                ("round trip on a kept connection, p50 us", round_trip_us),
            ):
                yield compare(what, _by(open_, work), _by(encrypted, work))


def _connect(ends: tuple[End, End], *, is_encrypted: bool) -> None:
    for here, there in (ends, ends[::-1]):
        bridge = here.install(there, is_encrypted=is_encrypted)
        assert isinstance(bridge, Bridge), bridge
        here.start_container(bridge.mtu_bytes)


def _by(ends: tuple[End, End], work: Callable[[Machine, str], float]) -> Callable[[], float]:
    client, server = ends
    return lambda: work(Machine.known_as(client.container), server.inner)


def _bulk_gbit_s(client: Machine, address: str) -> float:
    return 8 * bulk_gb_s(client, address, BULK_BYTES)
