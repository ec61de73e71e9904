from collections.abc import Sequence

import pytest

from swarmpy.core.allocator.addresses import HeldAddresses
from swarmpy.core.allocator.allocate import AllocatorInput, allocate
from swarmpy.core.model.actions import AllocateVirtualAddresses
from swarmpy.core.model.events import RecordEvent
from swarmpy.core.scheduler.explain import ExplainInput, explain_service
from swarmpy.pb.objects_pb2 import Network, Service, Task
from swarmpy.pb.specs_pb2 import ENDPOINT_MODE_DNS
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING
from tests.core.scheduler.placement_builders import network, service, task

BACK = network("back", subnet="10.5.0.0/24")
FRONT = network("front", subnet="10.6.0.0/24")
SMALL = network("small", subnet="10.7.0.0/26")


def on(*networks: str, name: str = "web", held: dict[str, str] | None = None) -> Service:
    row = service(name)
    for one in networks:
        row.spec.task.networks.add(network=one)
    for network_id, address in (held or {}).items():
        row.virtual_addresses.add(network_id=network_id, address=address)
    return row


def allocated(
    services: Sequence[Service], networks: Sequence[Network], tasks: Sequence[Task] = ()
) -> list[AllocateVirtualAddresses | RecordEvent]:
    holdings = AllocatorInput(
        services={row.id: row for row in services},
        networks={row.id: row for row in networks},
        tasks=tasks,
        new_tasks=(),
        held=HeldAddresses(
            lambda network_id: [
                row for row in tasks if any(one.network_id == network_id for one in row.addresses)
            ]
        ),
    )
    return [
        action
        for action in allocate(holdings)
        if isinstance(action, AllocateVirtualAddresses | RecordEvent)
    ]


def given(actions: Sequence[AllocateVirtualAddresses | RecordEvent]) -> dict[str, dict[str, str]]:
    return {
        action.service_id: {one.network_id: one.address for one in action.addresses}
        for action in actions
        if isinstance(action, AllocateVirtualAddresses)
    }


def test_a_service_gets_one_address_on_each_of_its_networks() -> None:
    actions = allocated([on("back", "id-front", "back")], [BACK, FRONT])
    assert given(actions) == {"web": {"id-back": "10.5.0.1", "id-front": "10.6.0.1"}}


def test_existing_addresses_are_kept() -> None:
    assert not allocated([on("back", held={"id-back": "10.5.0.9"})], [BACK])
    more = allocated([on("back", "front", held={"id-back": "10.5.0.9"})], [BACK, FRONT])
    assert given(more) == {"web": {"id-back": "10.5.0.9", "id-front": "10.6.0.1"}}


def test_an_address_is_released_when_the_service_leaves_the_network() -> None:
    held = {"id-back": "10.5.0.9", "id-front": "10.6.0.9"}
    assert given(allocated([on("front", held=held)], [BACK, FRONT])) == {
        "web": {"id-front": "10.6.0.9"}
    }
    assert given(allocated([on("back", held=held)], [BACK])) == {"web": {"id-back": "10.5.0.9"}}


def test_no_address_has_two_owners() -> None:
    t = task("t1", on="n1", state=TASK_STATE_RUNNING)
    t.addresses.add(network_id="id-back", address="10.5.0.3/24")
    others = [on("back", name="db", held={"id-back": "10.5.0.2"}), on("back", name="api")]
    found = given(allocated([on("back"), *others], [BACK], [t]))
    assert found == {"web": {"id-back": "10.5.0.4"}, "api": {"id-back": "10.5.0.5"}}


@pytest.mark.parametrize("mode", ["replicated_job", "global_job"])
def test_jobs_get_none(mode: str) -> None:
    job = on("back")
    getattr(job.spec, mode).SetInParent()
    assert not allocated([job], [BACK])


def test_a_service_in_dns_mode_gets_none() -> None:
    row = on("back", held={"id-back": "10.5.0.9"})
    row.spec.endpoint.mode = ENDPOINT_MODE_DNS
    assert given(allocated([row], [BACK])) == {"web": {}}


def test_host_networks_and_missing_networks_give_no_address() -> None:
    assert not allocated([on("h", "there-is-none")], [network("h", driver="host")])


def test_a_full_network_is_recorded_once_and_shown_by_why() -> None:
    crowd = []
    for n in range(1, 62):
        t = task(f"t{n}", on="n1", state=TASK_STATE_RUNNING)
        t.addresses.add(network_id="id-small", address=f"10.7.0.{n}/26")
        crowd.append(t)
    row = on("small")
    write, warning = allocated([row], [SMALL], crowd)
    assert isinstance(write, AllocateVirtualAddresses)
    why = "network small has no free address: all 61 assignable addresses in 10.7.0.0/26 are in use"
    assert (write.addresses, write.error) == ((), why)
    assert isinstance(warning, RecordEvent)
    assert (warning.event.object_name, warning.event.reason) == ("web", "NoVirtualAddress")

    row.virtual_address_error = write.error
    again = allocated([row], [SMALL], crowd)
    assert [action for action in again if isinstance(action, AllocateVirtualAddresses)] == []
    shown = explain_service(row, ExplainInput([], [row], [crowd[0]], now_ms=0))
    assert shown.summary.endswith(f"no virtual address, so its name resolves to its tasks: {why}")

    assert given(allocated([row], [SMALL], crowd[:-1])) == {"web": {"id-small": "10.7.0.61"}}
