"""The cache of upstream responses, and the order of resolvers."""

from pathlib import Path

import dns.message
import dns.rcode
import dns.rrset
import pytest

from swarmpy.dataplane.dns.cache import NEGATIVE_TTL_MAX_S, TTL_MAX_S, Cache, Key
from swarmpy.dataplane.dns.resolvers import PENALTY_S, Resolvers, parse_nameservers
from tests.manager.manual_clock import ManualClock

KEY: Key = ("a.example", 1, False)


def positive(ttl_s: int) -> dns.message.Message:
    message = dns.message.make_response(dns.message.make_query("a.example", "A"))
    message.answer.append(dns.rrset.from_text("a.example.", ttl_s, "IN", "A", "192.0.2.1"))
    return message


def negative(ttl_s: int, minimum_s: int) -> dns.message.Message:
    message = dns.message.make_response(dns.message.make_query("a.example", "A"))
    message.set_rcode(dns.rcode.NXDOMAIN)
    soa = f"ns.example. host.example. 1 2 3 4 {minimum_s}"
    message.authority.append(dns.rrset.from_text("example.", ttl_s, "IN", "SOA", soa))
    return message


def failure() -> dns.message.Message:
    message = positive(60)
    message.answer = []
    message.set_rcode(dns.rcode.SERVFAIL)
    return message


@pytest.mark.parametrize(
    ("message", "kept_s"),
    [
        pytest.param(positive(60), 60, id="its TTL"),
        pytest.param(positive(0), 0, id="zero TTL"),
        pytest.param(positive(10**6), TTL_MAX_S, id="capped TTL"),
        pytest.param(negative(60, 20), 20, id="NXDOMAIN"),
        pytest.param(negative(9999, 9999), NEGATIVE_TTL_MAX_S, id="capped NXDOMAIN"),
        pytest.param(failure(), 0, id="a failure"),
    ],
)
async def test_a_response_is_cached_for_its_ttl(message: dns.message.Message, kept_s: int) -> None:
    clock = ManualClock()
    cache = Cache(clock)
    cache.put(KEY, message)
    if not kept_s:
        assert cache.get(KEY) is None
        return
    await clock.advance(kept_s - 1)
    old = cache.get(KEY)
    assert old is not None
    assert (old.rcode(), len(old.answer)) == (message.rcode(), len(message.answer))
    if old.answer:
        assert old.answer[0].ttl == message.answer[0].ttl - (kept_s - 1)
    await clock.advance(1)
    assert cache.get(KEY) is None


def test_the_least_recently_used_entries_are_evicted() -> None:
    cache = Cache(ManualClock(), entries_max=3)
    for number in range(10):
        cache.put((f"{number}.example", 1, False), positive(60))
        cache.get(("0.example", 1, False))
    assert len(cache) == 3
    assert cache.get(("0.example", 1, False)) is not None


def test_resolv_conf_parsing_skips_comments_and_invalid_lines() -> None:
    text = "# nameserver 1.1.1.1\nsearch x\nnameserver 192.0.2.1 # mine\nnameserver no\nnameserver"
    assert list(parse_nameservers(text)) == ["192.0.2.1"]


async def test_a_failed_resolver_is_tried_last_for_a_while(tmp_path: Path) -> None:
    conf, clock = tmp_path / "resolv.conf", ManualClock()
    conf.write_text("nameserver 192.0.2.1\nnameserver 192.0.2.2\n")
    resolvers = Resolvers(clock, conf)
    assert resolvers.in_order() == ["192.0.2.1", "192.0.2.2"]
    resolvers.record_failure("192.0.2.1")
    assert resolvers.in_order() == ["192.0.2.2", "192.0.2.1"]
    await clock.advance(PENALTY_S)
    assert resolvers.in_order() == ["192.0.2.1", "192.0.2.2"]
    assert resolvers.in_order(exclude=["192.0.2.1"]) == ["192.0.2.2"]
    conf.unlink()
    assert resolvers.in_order() == []
