import pytest

from swarmpy.core.allocator.addresses import HeldAddresses
from swarmpy.core.allocator.allocate import AllocatorInput, allocate
from swarmpy.core.allocator.vxlan_ids import allocate_vxlan_ids
from swarmpy.core.model.actions import Action, AllocateVxlanId, SetPendingReason
from swarmpy.core.model.events import RecordEvent
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.types_pb2 import TASK_STATE_NEW
from tests.core.scheduler.placement_builders import network, task


def overlay(name: str, vxlan_id: int = 0, *, driver: str = "overlay") -> Network:
    row = network(name, driver=driver)
    row.vxlan_id = vxlan_id
    return row


def numbers(*networks: Network) -> list[Action]:
    return allocate_vxlan_ids(networks, range(4097, 4100))


@pytest.mark.parametrize(
    ("networks", "expected"),
    [
        ([overlay("a"), overlay("b")], [("id-a", 4097), ("id-b", 4098)]),
        ([overlay("a", 4098), overlay("b"), overlay("c")], [("id-b", 4097), ("id-c", 4099)]),
        ([overlay("a", 4097)], []),
        ([overlay("a", driver="")], [("id-a", 4097)]),
        ([overlay("a", driver="bridge"), overlay("b", driver="host")], []),
    ],
    ids=["lowest", "gap", "has-one", "default-driver", "of-one-node"],
)
def test_each_overlay_gets_the_lowest_number_that_is_free(
    networks: list[Network], expected: list[tuple[str, int]]
) -> None:
    assert numbers(*networks) == [AllocateVxlanId(*one) for one in expected]


def test_exhausted_vxlan_ids_record_an_event() -> None:
    taken = [overlay(f"n{number}", number) for number in range(4097, 4100)]
    [warning] = numbers(*taken, overlay("web"))
    assert isinstance(warning, RecordEvent)
    assert (warning.event.reason, warning.event.object_name) == ("NoVxlanId", "web")
    assert (
        warning.event.message == "network web has no VXLAN id: all ids from 4097 to 4099 are in use"
    )


def test_a_task_waits_for_an_overlay_without_a_number() -> None:
    rows = [overlay(f"n{number}", number) for number in range(4097, 4100)]
    waiting = task("t", state=TASK_STATE_NEW)
    waiting.spec.networks.add(network="web")
    holdings = AllocatorInput(
        services={},
        networks={row.id: row for row in (*rows, overlay("web"))},
        tasks=[waiting],
        new_tasks=[waiting],
        held=HeldAddresses(lambda _: []),
        vxlan_ids=range(4097, 4100),
    )
    *_, warning, reason = allocate(holdings)
    assert isinstance(warning, RecordEvent)
    assert isinstance(reason, SetPendingReason)
    assert reason.reason.startswith("network web has no VXLAN id")
