"""Compares unencrypted and encrypted overlays between containers on two hosts."""

from collections.abc import Callable, Iterator

from bench.network.path import Figure, bulk_gb_s, compare, round_trip_us, serving
from swarmpy.dataplane.overlay.wireguard import WIREGUARD_BACKENDS
from swarmpy.interfaces import Bridge
from tests.dataplane.namespaces import NetnsHost
from tests.dataplane.wireguard.hosts import OverlayHost, two_hosts

BULK_BYTES = 32 << 20


def measure() -> Iterator[Figure]:
    """Yield all figures, using the fastest WireGuard backend available."""
    with (
        two_hosts(WIREGUARD_BACKENDS, WIREGUARD_BACKENDS) as open_,
        two_hosts(WIREGUARD_BACKENDS, WIREGUARD_BACKENDS) as encrypted,
    ):
        _connect(open_, is_encrypted=False)
        _connect(encrypted, is_encrypted=True)
        backend = encrypted[0].overlay.tunnel.description
        with serving(open_[1].container, open_[1].inner), \
             serving(encrypted[1].container, encrypted[1].inner):  # fmt: skip
            for what, work in (
                (f"bulk, Gbit/s, {backend}", _bulk_gbit_s),
                ("round trip on a kept connection, p50 us", round_trip_us),
            ):
                yield compare(what, _by(open_, work), _by(encrypted, work))


def _connect(ends: tuple[OverlayHost, OverlayHost], *, is_encrypted: bool) -> None:
    for local, remote in (ends, ends[::-1]):
        bridge = local.install(remote, is_encrypted=is_encrypted)
        assert isinstance(bridge, Bridge), bridge
        local.start_container(bridge.mtu_bytes)


def _by(
    ends: tuple[OverlayHost, OverlayHost], work: Callable[[NetnsHost, str], float]
) -> Callable[[], float]:
    client, server = ends
    return lambda: work(NetnsHost.existing(client.container), server.inner)


def _bulk_gbit_s(client: NetnsHost, address: str) -> float:
    return 8 * bulk_gb_s(client, address, BULK_BYTES)
