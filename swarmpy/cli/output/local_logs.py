"""Reads the logs of the local node's tasks from its daemon, while the swarm has no leader."""

from collections.abc import AsyncIterator, Iterator

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.client.transport.address import selected_target
from swarmpy.client.transport.dialing import dial_local
from swarmpy.client.transport.targets import LocalSocket
from swarmpy.errors import InvalidInput, NotFound, SwarmPyError
from swarmpy.pb.control_pb2 import LogsResponse
from swarmpy.pb.dispatcher_pb2 import LogOptions
from swarmpy.pb.local_pb2 import LocalLogsRequest, LocalLogsResponse
from swarmpy.pb.local_pb2_grpc import LocalStub
from swarmpy.rpc import call_metadata
from swarmpy.rpc.grpc_errors import convert_grpc_errors


def read_local_logs(
    client: SyncClient, target: str, options: LogOptions, cause: SwarmPyError, *, retained: bool
) -> tuple[dict[str, str], Iterator[LogsResponse]]:
    """Return the names of the node and its tasks by id, and their logs.

    `cause` is why the managers could not be asked. It is raised if there are no local logs either.
    """
    socket = selected_target()
    if not isinstance(socket, LocalSocket):
        raise cause
    request = LocalLogsRequest(target=target, options=options, retained=retained)
    if options.follow and options.grep and options.tail > 0:
        raise type(cause)(cause.message, remedy="leave out --tail or --follow to search this node")
    responses = _call(socket, request, call_metadata.current())
    try:
        first = client.run(anext(responses))
    except NotFound as error:
        raise type(cause)(f"{cause.message}; {error.message}", remedy=cause.remedy) from error
    except InvalidInput:
        raise
    except SwarmPyError as error:
        raise cause from error
    if not first.can_search:  # the daemon's release is not supported
        raise cause
    render.warn("no leader responds, so these logs leave out the tasks on all other nodes")
    if retained and options.follow:
        render.warn("they also leave out the logs of removed containers")
    chunks = (one.chunk for one in iter(lambda: client.run(anext(responses, None)), None))
    return dict(first.names), (
        LogsResponse(lines=one.lines, warnings=one.warnings, notices=one.notices) for one in chunks
    )


async def _call(
    socket: LocalSocket, request: LocalLogsRequest, metadata: call_metadata.Metadata
) -> AsyncIterator[LocalLogsResponse]:
    async with dial_local(f"unix:{socket.path}") as channel:
        with convert_grpc_errors():
            async for response in LocalStub(channel).LocalLogs(request, metadata=metadata):
                yield response
