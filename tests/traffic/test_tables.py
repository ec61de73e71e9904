"""The encoding of messages, and the tables that are rebuilt from them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.network.routing import Endpoint, Listener, Vip, VirtualPort
from swarmpy.core.network.session_affinity import AffinityTable
from swarmpy.core.routes.table import IngressTable
from swarmpy.ingress.table_diff import diff_tables
from swarmpy.pb.dispatcher_pb2 import Guard
from swarmpy.pb.http_pb2 import HttpRoute, IngressSettings, ServerCertificate, UpstreamPool
from swarmpy.traffic.protocol import SetProxy, decode, encode
from swarmpy.traffic.tables import next_ingress_table, with_keys
from swarmpy.traffic.unit_watch import RESTART_POLLS, STOP_POLLS, inactive_polls_max

TABLES = st.builds(
    IngressTable,
    version=st.integers(1, 9),
    routes=st.lists(st.sampled_from([HttpRoute(id=name) for name in "abcd"]), unique_by=id),
    pools=st.dictionaries(st.sampled_from("abc"), st.booleans()).map(
        lambda holds: {key: UpstreamPool(id=key, hold=hold) for key, hold in holds.items()}
    ),
    certificates=st.lists(st.builds(ServerCertificate, id=st.sampled_from("ab")), max_size=2),
    settings=st.builds(IngressSettings, is_drained=st.booleans()),
)


@given(TABLES, TABLES)
def test_an_ingress_table_is_rebuilt_from_its_changes(before, after):
    change = decode(encode(diff_tables(before, after)))
    rebuilt = next_ingress_table(before, change)
    assert rebuilt == after


def test_the_values_of_a_routing_table_keep_their_types():
    port = VirtualPort("10.0.0.2", Listener("tcp", 80))
    changed = {
        "endpoints": {port.listener: (Endpoint("::1", 80, "task"),), Listener("udp", 53): None},
        "ports": {port: AffinityTable([("10.0.0.3", 80)])},
        "held": frozenset({port, Vip("10.0.0.2", "10.0.0.0/24")}),
        "guards": (Guard(id="policy"),),
    }
    decoded = decode(encode(SetProxy("mesh", changed)))
    assert decoded == SetProxy("mesh", changed)
    assert isinstance(decoded.changed["ports"][port], AffinityTable)


@pytest.mark.parametrize("data", [b"[]", b'["Path","/"]', b'["Hello"]', b'["Task","/w=="]'])
def test_an_unknown_message_is_refused(data):
    with pytest.raises(ValueError, match="invalid message"):
        decode(data)


def test_a_certificate_without_a_key_is_replaced_by_the_served_one_or_left_out():
    served = [ServerCertificate(id=name, chain_pem=b"old", key_pem=b"old") for name in "abc"]
    renewed = ServerCertificate(id="b", chain_pem=b"new", key_pem=b"new")
    wanted = [ServerCertificate(id="a", chain_pem=b"new"), renewed, ServerCertificate(id="d")]
    assert with_keys(IngressTable(certificates=wanted), served).certificates == [served[0], renewed]


@pytest.mark.parametrize(
    ("properties", "expected"),
    [
        ("ActiveState=inactive Job= ExecMainStatus=1", STOP_POLLS),
        ("ActiveState=failed Job= ExecMainStatus=154", STOP_POLLS),
        ("ActiveState=activating Job= ExecMainStatus=1", None),
        ("ActiveState=inactive Job=17 ExecMainStatus=1", None),
        ("ActiveState=inactive Job= ExecMainStatus=140", RESTART_POLLS),
        ("", None),
    ],
)
def test_only_a_unit_that_will_not_start_again_is_stopped(properties, expected):
    assert inactive_polls_max(properties.split()) == expected
