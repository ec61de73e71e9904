"""SyncClient has every method of the async client, and leaks no threads or streams."""

import asyncio
import inspect
import threading
from collections.abc import Iterator

import pytest

import swarmpy
from swarmpy.errors import NotFound
from tests.client.served import Endpoint
from tests.client.specs import web


@pytest.fixture
def client(endpoint: Endpoint) -> Iterator[swarmpy.SyncClient]:
    with swarmpy.SyncClient.connect(endpoint.address) as client:
        yield client


def test_it_has_every_method_of_the_async_client() -> None:
    def public(cls: type) -> set[str]:
        return {
            name
            for name, member in inspect.getmembers(cls, callable)
            if not name.startswith("_") and name not in {"run", "submit"}
        }

    assert public(swarmpy.SyncClient) - public(swarmpy.Client) == set()
    assert public(swarmpy.Client) <= public(swarmpy.SyncClient)


def test_calls_return_results_and_raise_errors(client: swarmpy.SyncClient) -> None:
    assert [node.description.hostname for node in client.nodes().nodes] == ["m1", "w1"]
    with pytest.raises(NotFound):
        client.service("nothing")


def test_streams_are_iterators(client: swarmpy.SyncClient) -> None:
    service = client.create_service(web(replicas=1, log="hello"))
    assert [progress.done for progress in client.wait(service, steady_s=0)] == [True]
    assert [line.data for response in client.logs("web") for line in response.lines] == [b"hello"]


def test_leaving_a_stream_early_ends_it(client: swarmpy.SyncClient, endpoint: Endpoint) -> None:
    watch = client.watch()
    next(watch)
    assert endpoint.active["Watch"] == 1
    watch.close()  # type: ignore[attr-defined]
    client.nodes()
    assert endpoint.active["Watch"] == 0


@pytest.mark.parametrize("has_started", [False, True])
def test_ctrl_c_while_a_call_is_submitted_ends_its_stream(
    client, endpoint, monkeypatch, has_started
):
    submit = asyncio.run_coroutine_threadsafe

    def interrupted(work, loop):
        monkeypatch.undo()
        submit(work, loop)
        if has_started:
            client.nodes()
        raise KeyboardInterrupt

    watch = client.watch()
    next(watch)
    monkeypatch.setattr(asyncio, "run_coroutine_threadsafe", interrupted)
    with pytest.raises(KeyboardInterrupt):
        next(watch)
    client.nodes()
    assert endpoint.active["Watch"] == 0


def test_closing_it_ends_its_thread_and_its_streams(client, caplog):
    watches = [client.watch() for _ in range(20)]  # the order in which they end is random
    for watch in watches:
        next(watch)
    client.close()
    client.close()
    assert client.closed
    assert "swarmpy-client" not in {thread.name for thread in threading.enumerate()}
    for watch in watches:
        watch.close()
    assert not caplog.records


def test_a_stream_that_ends_while_the_client_closes_does_not_block_its_thread(client, monkeypatch):
    watch = client.watch()
    next(watch)
    reader = threading.Thread(target=watch.close, daemon=True)
    close_loop = client._loop.close

    def end_the_stream_first():
        reader.start()
        reader.join(5)
        close_loop()

    monkeypatch.setattr(client._loop, "close", end_the_stream_first)
    client.close()
    assert not reader.is_alive()
