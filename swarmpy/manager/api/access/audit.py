"""Searches the audit log: the leader queries every manager and merges the results."""

import asyncio
from typing import Any, Final

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.auth.audit import limit_of, merge
from swarmpy.core.model.events import node_display_name
from swarmpy.errors import SwarmPyError
from swarmpy.interfaces import Transport
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.audit_pb2 import AuditEntries, AuditQuery
from swarmpy.pb.audit_pb2_grpc import AuditStub
from swarmpy.pb.objects_pb2 import Node
from swarmpy.rpc.grpc_errors import convert_grpc_errors

READ_TIMEOUT_S: Final = 20.0
"""Long enough to search full log files on a slow host, and shorter than the SDK's deadline."""


class LocalAudit:
    """Implements the Audit service, which searches this manager's own log."""

    def __init__(self, ctx: ManagerContext) -> None:
        self._log = ctx.audit

    async def read_audit_log(self, request: AuditQuery) -> AuditEntries:
        if self._log is None:
            return AuditEntries()
        return await asyncio.to_thread(self._log.read, request)


class Audit:
    def __init__(self, ctx: ManagerContext, transport: Transport) -> None:
        self._ctx = ctx
        self._transport = transport

    async def list_audit_entries(self, request: AuditQuery) -> AuditEntries:
        """Return matching entries. A manager that cannot be read causes a warning."""
        limit = limit_of(request)
        async with TaskGroup() as group:
            reads = [group.create_task(self._read(node, request)) for node in self._ctx.managers()]
        return merge((read.result() for read in reads), limit)

    async def _read(self, node: Node, query: AuditQuery) -> AuditEntries:
        try:
            if node.id == self._ctx.node_id:
                result = await LocalAudit(self._ctx).read_audit_log(query)
            else:
                result = await self._read_remote(node.manager.api_address, query)
        except (SwarmPyError, OSError) as error:
            result = AuditEntries(warnings=[f"its entries are missing: {error}"])
        result.warnings[:] = [
            f"manager {node_display_name(node)}: {text}" for text in result.warnings
        ]
        return result

    async def _read_remote(self, address: str, query: AuditQuery) -> AuditEntries:
        channel = self._transport.channel(address)
        try:
            with convert_grpc_errors():
                read: Any = AuditStub(channel).ReadAuditLog
                result: AuditEntries = await read(query, timeout=READ_TIMEOUT_S)
                return result
        finally:
            await channel.close(None)
