"""The allocator and the scheduler keep services away from reserved ports."""

from swarmpy.core.allocator.ports import allocate_ports
from swarmpy.core.network.reserved_ports import ReservedPorts
from swarmpy.pb.types_pb2 import PortConfig
from tests.support import builders


def test_an_assigned_port_is_not_a_reserved_one_unless_the_service_has_it_already():
    node = builders.node()
    node.manager.api_address = "n1:30002"
    reserved = ReservedPorts([node], ["30000-30001"])
    service = builders.service(spec=builders.service_spec(ports=[PortConfig(target=80)]))
    service.ports[0].published = 30000
    service.spec.endpoint.ports.add(target=81)
    [allocated] = allocate_ports([service], {(0, 30000): []}, reserved)
    assert [port.published for port in allocated.ports] == [30000, 30003]
