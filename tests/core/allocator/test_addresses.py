"""The address of a container that is kept stays free for it."""

from swarmpy.core.allocator.addresses import AddressPool, to_int


def test_spared_addresses_are_allocated_on_request_or_last():
    pool = AddressPool("10.0.0.0/29", (), gateway="10.0.0.6")
    pool.spare(map(to_int, ["10.0.0.1", "10.0.0.3"]))
    assert pool.allocate_specific("10.0.0.3") == "10.0.0.3/29"
    expected = [f"10.0.0.{host}/29" for host in (2, 4, 5, 1)]
    assert [pool.allocate() for _ in range(5)] == [*expected, None]
