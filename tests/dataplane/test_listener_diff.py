from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.network.routing import Endpoint, Listener
from swarmpy.dataplane.listener_diff import Ports, diff_listeners

endpoints = st.builds(
    Endpoint, st.sampled_from(["a", "b"]), st.integers(1, 3), st.sampled_from(["t1", "t2"])
)
tables = st.dictionaries(
    st.builds(Listener, st.sampled_from(["tcp", "udp"]), st.integers(1, 4)),
    st.lists(endpoints, unique=True, max_size=3).map(tuple),
)


@given(tables, tables)
def test_the_diff_turns_the_old_table_into_the_new(old: Ports, new: Ports) -> None:
    steps = diff_listeners(old, new)
    result = {**old, **steps.updated}
    for listener in steps.closed:
        del result[listener]
    assert result.keys() == new.keys()
    for listener, expected in new.items():
        assert set(result[listener]) == set(expected)


@given(tables, tables)
def test_the_diff_is_minimal(old: Ports, new: Ports) -> None:
    steps = diff_listeners(old, new)
    assert steps.closed == old.keys() - new.keys()
    for listener in steps.updated.keys() & old.keys():
        assert set(old[listener]) != set(new[listener])


@given(tables)
def test_the_order_of_endpoints_is_ignored(table: Ports) -> None:
    reordered = {listener: listed[::-1] for listener, listed in table.items()}
    assert diff_listeners(table, reordered) == diff_listeners(table, table)
