"""gRPC calls, bidirectional streams and statuses pass through the router."""

import os
import queue
from collections.abc import Iterator
from concurrent import futures

import grpc
import pytest

from swarmpy.pb.http_pb2 import HTTP_VERSION_2, BackendPolicy
from tests.ingress.support.harness import run_worker, table

BIG = os.urandom(2_000_000)


def plain(data: bytes) -> bytes:
    return data


def reversed_bytes(request: bytes, _context: grpc.ServicerContext) -> bytes:
    return request[::-1]


def refused(_request: bytes, context: grpc.ServicerContext) -> bytes:
    context.set_trailing_metadata((("why", "closed"),))
    context.abort(grpc.StatusCode.FAILED_PRECONDITION, "not today")


def each(requests: Iterator[bytes], _context: grpc.ServicerContext) -> Iterator[bytes]:
    for request in requests:
        yield request[::-1]


@pytest.fixture(scope="module")
def channel() -> Iterator[grpc.Channel]:
    server = grpc.server(futures.ThreadPoolExecutor(4))
    handlers = {
        "Reverse": grpc.unary_unary_rpc_method_handler(reversed_bytes),
        "Refuse": grpc.unary_unary_rpc_method_handler(refused),
        "Each": grpc.stream_stream_rpc_method_handler(each),
    }
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test.Test", handlers)])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    policy = BackendPolicy(version=HTTP_VERSION_2)
    with (
        run_worker(table(port, policy=policy)) as router,
        grpc.insecure_channel(f"127.0.0.1:{router.port}") as opened,
    ):
        yield opened
    server.stop(0).wait()


@pytest.mark.parametrize("request_", [b"", b"abc", BIG], ids=["nothing", "a little", "much"])
def test_unary_call(request_: bytes, channel: grpc.Channel) -> None:
    assert (
        channel.unary_unary("/test.Test/Reverse", plain, plain)(request_, timeout=10)
        == request_[::-1]
    )


def test_error_keeps_its_details_and_trailers(channel: grpc.Channel) -> None:
    with pytest.raises(grpc.RpcError) as caught:
        channel.unary_unary("/test.Test/Refuse", plain, plain)(b"abc", timeout=10)
    assert caught.value.code() == grpc.StatusCode.FAILED_PRECONDITION
    assert caught.value.details() == "not today"
    trailers = caught.value.trailing_metadata()
    assert [str(one.value) for one in trailers if one.key == "why"] == ["closed"]


def test_bidirectional_stream(channel: grpc.Channel) -> None:
    received_data: queue.Queue[bytes] = queue.Queue()

    def requests() -> Iterator[bytes]:
        for number in range(20):
            yield b"%d!" % number
            assert received_data.get(timeout=10) == (b"%d!" % number)[::-1]

    for response in channel.stream_stream("/test.Test/Each", plain, plain)(requests(), timeout=20):
        received_data.put(response)
    assert received_data.empty()
