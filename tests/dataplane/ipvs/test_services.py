"""The desired IPVS services, and the steps to reach them."""

from dataclasses import replace

from swarmpy.core.network.routing import Listener, Vip, VirtualPort
from swarmpy.core.network.session_affinity import affinity_table
from swarmpy.dataplane.ipvs.chains import CHAIN, chains
from swarmpy.dataplane.ipvs.services import Service, ServiceKey, Step, desired_services, steps
from swarmpy.dataplane.nftables.desired import Hop, Rules

WEB, DNS = Listener("tcp", 80), Listener("udp", 53)
A, B = ("10.5.0.1", 8080), ("10.5.0.2", 8080)
HOPS = (Hop(*A, is_local=True), Hop(*B, is_local=True))
NETWORK = "10.5.0.0/24"
KEY = ServiceKey("192.0.2.1", WEB)


def test_each_port_is_a_service_on_each_address() -> None:
    found = desired_services(
        Rules({WEB: HOPS, DNS: affinity_table(HOPS)}), ["192.0.2.1", "10.0.0.1"]
    )
    assert len(found) == 4
    assert found[KEY] == Service("wrr", {A: 1, B: 1}, {})
    assert found[ServiceKey("10.0.0.1", DNS)].scheduler == "mh"


def test_vips_use_marks_and_external_ports_need_a_local_address() -> None:
    virtual = {Vip("10.5.0.99", NETWORK): ("10.5.0.1",), Vip("10.5.0.98", NETWORK): ()}
    outside = {
        VirtualPort(address, WEB): (A,) for address in ("10.5.0.98", "192.0.2.1", "10.9.9.9")
    }
    rules = Rules(virtual=virtual, ports=outside, external=frozenset({"192.0.2.1", "10.9.9.9"}))
    assert desired_services(rules, ["192.0.2.1"], "lc") == {
        ServiceKey("10.5.0.99"): Service("lc", {("10.5.0.1", 0): 1}, {}),
        ServiceKey("10.5.0.98", WEB): Service("lc", {A: 1}, {}),
        KEY: Service("lc", {A: 1}, {}),
    }


def test_only_existing_vip_ports_are_allowed_and_only_from_their_network() -> None:
    virtual = {Vip("10.5.0.99", NETWORK): ("10.5.0.1",), Vip("10.5.0.98", NETWORK): ()}
    text = chains(Rules(virtual=virtual, ports={VirtualPort("10.5.0.98", WEB): (A,)}))
    marks, filters, _nat = (table.splitlines() for table in text.split("*")[1:])
    assert [line for line in marks if "-A" in line] == [
        f"-A {CHAIN} -s {NETWORK} -d 10.5.0.99 -j MARK --set-mark 168099939",
        f"-A {CHAIN} -d {NETWORK} -m ipvs --ipvs -j MARK --set-mark 0",
    ]
    assert [line.split(maxsplit=2)[2] for line in filters if "ACCEPT" in line] == [
        f"-s {NETWORK} -d 10.5.0.99 -j ACCEPT",
        f"-s {NETWORK} -d 10.5.0.98 -p tcp --dport 80 -j ACCEPT",
    ]
    assert sum("REJECT" in line for line in filters) == 6


def test_an_unchanged_service_needs_no_steps() -> None:
    service = Service("rr", {A: 1, B: 1}, {A: 5, B: 0})
    assert not list(steps({KEY: service}, {KEY: replace(service, active={})}))


def test_repeated_endpoints_become_weights() -> None:
    new = desired_services(Rules({WEB: (HOPS[0], *[HOPS[1]] * 3)}), ["192.0.2.1"])
    assert new == {KEY: Service("wrr", {A: 1, B: 3}, {})}
    before = {KEY: Service("wrr", {A: 1, B: 1}, {A: 0, B: 5})}
    assert list(steps(before, new)) == [Step("set", KEY, destination=B, weight=3)]


def test_a_removed_destination_is_drained_with_weight_zero() -> None:
    new = {KEY: Service("rr", {B: 1}, {})}
    busy = Service("rr", {A: 1, B: 1}, {A: 1, B: 0})
    assert list(steps({KEY: busy}, new)) == [Step("set", KEY, destination=A, weight=0)]
    waiting = Service("rr", {A: 0, B: 1}, {A: 1, B: 0})
    assert not list(steps({KEY: waiting}, new))
    drained = Service("rr", {A: 0, B: 1}, {A: 0, B: 0})
    assert list(steps({KEY: drained}, new)) == [Step("del", KEY, destination=A)]
    assert list(steps({KEY: drained}, {KEY: Service("rr", {A: 1, B: 1}, {})})) == [
        Step("set", KEY, destination=A)
    ]


def test_a_service_is_deleted_after_its_last_connection() -> None:
    busy = Service("rr", {A: 0}, {A: 1})
    assert not list(steps({KEY: busy}, {}))
    gone = [Step("del", KEY, destination=A), Step("del", KEY)]
    assert list(steps({KEY: replace(busy, active={A: 0})}, {})) == gone


def test_udp_destinations_are_not_drained() -> None:
    key = ServiceKey("192.0.2.1", DNS)
    [first, _] = steps({key: Service("rr", {A: 1}, {A: 9})}, {})
    assert first == Step("del", key, destination=A)
