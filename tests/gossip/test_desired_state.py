from collections.abc import Iterable

from swarmpy.gossip.desired_state import FORGOTTEN_MAX, JOIN_MAX, DesiredState
from swarmpy.gossip.pipe import ENTRIES_PER_MESSAGE
from swarmpy.pb.gossip_local_pb2 import GossipDescription, GossipOrder
from swarmpy.pb.gossip_pb2 import GossipEndpoint, GossipMember, GossipVersion


def endpoint(number: int, address: str = "10.0.0.1") -> GossipEndpoint:
    return GossipEndpoint(network_id="net", task_id=f"t{number}", address=address)


def summarize(orders: Iterable[GossipOrder]) -> list[tuple[list[str], list[str], bool]]:
    return [
        (
            [entry.task_id for entry in order.changes.put],
            [key.task_id for key in order.changes.gone],
            order.changes.whole,
        )
        for order in orders
    ]


def test_the_first_set_is_sent_in_full_and_later_only_changes() -> None:
    desired = DesiredState()
    assert summarize(desired.put_all([endpoint(1), endpoint(2)])) == [(["t1", "t2"], [], True)]
    assert summarize(desired.put_all([endpoint(2), endpoint(1)])) == []
    changed = [endpoint(2, "10.0.0.2"), endpoint(3)]
    assert summarize(desired.put_all(changed)) == [(["t2", "t3"], ["t1"], True)]


def test_an_empty_first_set_is_sent_to_withdraw_old_endpoints() -> None:
    assert summarize(DesiredState().put_all([])) == [([], [], True)]


def test_a_version_difference_is_not_a_change() -> None:
    desired = DesiredState()
    list(desired.put_all([endpoint(1)]))
    same = endpoint(1)
    same.version.CopyFrom(GossipVersion(epoch=4, sequence=2))
    assert summarize(desired.put_all([same])) == []


def test_many_endpoints_are_batched_and_the_last_batch_is_marked() -> None:
    count = 2 * ENTRIES_PER_MESSAGE + 1
    batches = summarize(DesiredState().put_all(endpoint(number) for number in range(count)))
    assert [(len(put), whole) for put, _, whole in batches] == [
        (ENTRIES_PER_MESSAGE, False),
        (ENTRIES_PER_MESSAGE, False),
        (1, True),
    ]


def test_replay_sends_the_whole_state() -> None:
    desired = DesiredState()
    list(desired.describe(GossipDescription(api_address="a:1", term=2)))
    list(desired.forget("n9"))
    list(desired.join(["10.0.0.9:7947"]))
    list(desired.put_all([endpoint(1)]))
    orders = list(desired.replay(["10.0.0.8:7947", "10.0.0.9:7947"]))
    assert [order.WhichOneof("order") for order in orders] == [
        "description",
        "forget",
        "join",
        "changes",
    ]
    joined = [member.address for member in orders[2].join.members]
    assert joined == ["10.0.0.9:7947", "10.0.0.8:7947"]


def test_replay_of_an_empty_state_sends_nothing() -> None:
    assert list(DesiredState().replay([])) == []


def test_the_replayed_state_is_bounded() -> None:
    desired = DesiredState()
    for number in range(1000):
        list(desired.forget(f"n{number}"))
        list(desired.join([f"10.0.{number // 250}.{number % 250}:7947"]))
    orders = list(desired.replay([]))
    assert len(orders) == FORGOTTEN_MAX + 1
    joined = [member.address for member in orders[-1].join.members]
    assert len(joined) == JOIN_MAX
    assert joined[0] == "10.0.3.249:7947"


def test_known_addresses_are_not_joined_again() -> None:
    desired = DesiredState()
    assert len(list(desired.join(["a:1", "b:1"]))) == 1
    assert list(desired.join(["b:1"])) == []
    assert list(desired.join([])) == []


def test_forget_is_idempotent() -> None:
    desired = DesiredState()
    assert [len(list(desired.forget(name))) for name in ("a", "b", "a")] == [1, 1, 0]


def test_a_new_process_gets_the_clones_and_does_not_forget_a_readmitted_node() -> None:
    desired = DesiredState()
    clones = list(desired.ignore_clones([GossipMember(node_id="b", address="10.0.0.3:7947")]))
    assert len([*desired.forget("copy"), *desired.readmit("copy"), *desired.readmit("copy")]) == 2
    assert list(desired.replay([])) == clones
