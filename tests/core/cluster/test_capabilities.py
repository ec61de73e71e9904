"""The registry is complete, and says what a node has."""

import pytest

from swarmpy.core.cluster import capabilities
from swarmpy.core.cluster.capabilities import CAPABILITIES, MINIMUM, Capability
from swarmpy.core.model.field_search import has_any, names_in
from swarmpy.errors import WrongState
from swarmpy.pb import control_pb2
from swarmpy.pb.join_pb2 import JoinRequest
from swarmpy.pb.objects_pb2 import Node, NodeDescription, Service, Volume
from swarmpy.pb.transaction_pb2 import Changes
from swarmpy.store.tables import SCHEMAS


def test_every_table_belongs_to_one_capability():
    tables = [table for capability in CAPABILITIES.values() for table in capability.tables]
    assert sorted(tables) == sorted(schema.name for schema in SCHEMAS)


def test_every_tied_field_is_in_a_row_or_in_a_request_that_is_checked():
    methods = control_pb2.DESCRIPTOR.services_by_name["Control"].methods
    checked = (one for one in methods if not one.client_streaming or one.name == "Exec")
    requests = (method.input_type for method in checked)  # the SDK checks Exec's first frame
    known = names_in(Changes.DESCRIPTOR).union(*map(names_in, requests))
    assert {name for one in CAPABILITIES.values() for name in one.fields} <= known


def test_names_are_kebab_case_and_the_released_ones_remain():
    assert all(name.replace("-", "").isalnum() and name.islower() for name in CAPABILITIES)
    assert CAPABILITIES.keys() >= MINIMUM


@pytest.mark.parametrize("message", [NodeDescription, JoinRequest])
@pytest.mark.parametrize("reported", [[], ["base"], [*MINIMUM, "later"]])
def test_a_node_has_what_it_reports_and_what_it_needs_to_be_admitted(message, reported):
    assert capabilities.capabilities_of(message(capabilities=reported)) == {*MINIMUM, *reported}


def test_the_error_names_the_capability_and_only_the_nodes_that_lack_it():
    nodes = [
        Node(id="n3"),
        Node(id="n2", description={"hostname": "new", "capabilities": ["later"]}),
        Node(id="n1", description={"hostname": "alpha"}),
    ]
    with pytest.raises(WrongState, match=r"^cannot do more: .* later, .*: alpha, n3"):
        capabilities.require_capability(nodes, Capability("later", "do more"))


CONTAINERS = {"spec": {"task": {"containers": [{"name": "a"}, {"image": "b"}]}}}


@pytest.mark.parametrize(
    ("message", "name", "expected"),
    [
        (Volume(), "Volume.hold", False),
        (Volume(hold={}), "Volume.hold", True),
        (Volume(node_ids=["n1"]), "Volume.node_ids", True),
        (Service(**CONTAINERS), "ContainerSpec.image", True),
        (Service(**CONTAINERS), "ContainerSpec.user", False),
        (Service(**CONTAINERS), "Volume.hold", False),
        (Service(spec={"labels": {"a": "b"}}), "ServiceSpec.labels", True),
        (Volume(spec={"scope": "VOLUME_SCOPE_SLOT"}), "VolumeScope.VOLUME_SCOPE_SLOT", True),
        (Volume(spec={"scope": "VOLUME_SCOPE_PINNED"}), "VolumeScope.VOLUME_SCOPE_SLOT", False),
    ],
)
def test_fields_and_enum_values_are_found_at_any_depth(message, name, expected):
    assert has_any(message, (name,)) == expected
