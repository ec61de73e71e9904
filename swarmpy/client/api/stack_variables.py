"""Client methods for the variables that a stack stores."""

from collections.abc import Mapping, Sequence

from swarmpy.client.api.calls import Calls
from swarmpy.client.api.git_sources import GitSourceCalls
from swarmpy.core.findings.catalogue import accepted_codes
from swarmpy.errors import InvalidInput
from swarmpy.pb.stack_variables_pb2 import (
    ListStackVariablesRequest,
    ListStackVariablesResponse,
    ReadStackVariablesRequest,
    StackVariable,
    UpdateStackVariablesRequest,
    UpdateStackVariablesResponse,
)


async def list_variables(client: Calls, stack: str) -> ListStackVariablesResponse:
    """Return a stack's variables with their version, and the removed ones that still run."""
    request = ListStackVariablesRequest(stack=stack)
    return await client.connection.read(lambda c: c.ListStackVariables, request)


class StackVariableCalls(GitSourceCalls):
    async def stack_variables(self, stack: str) -> list[StackVariable]:
        """List the variables that a stack stores, without their values. Raises NotFound."""
        return list((await list_variables(self, stack)).variables)

    async def read_stack_variables(self, stack: str) -> dict[str, str]:
        """Return a stack's stored values, except those that `follow_stack` has stored.

        Raises:
            NotFound: there is no such stack.
            PermissionDenied: the caller may not read the stack's secrets.
        """
        request = ReadStackVariablesRequest(stack=stack)
        response = await self.connection.read(lambda c: c.ReadStackVariables, request)
        return dict(response.values)

    async def update_stack_variables(
        self,
        stack: str,
        values: Mapping[str, str] | None = None,
        *,
        remove: Sequence[str] = (),
        accept: Sequence[str] = (),
    ) -> UpdateStackVariablesResponse:
        """Store and remove variables for a stack's next deployments, and keep its other ones.

        The values are literal. A stack that does not exist is created, without services.

        Raises:
            InvalidInput: a name or a value is invalid, or the values are too large.
            StateConflict: an empty value replaces a stored one, and `accept` lacks ValueLost.
            NotFound: a variable to remove is not stored.
            PermissionDenied: the stack follows Git, and its owner has more rights than the caller.
        """
        from swarmpy.core.stack import stored_inputs  # noqa: PLC0415

        if isinstance(remove, str):
            raise InvalidInput("remove must be a list", remedy='remove=["NAME"]')
        stored_inputs.validate_variables(values or {})
        for name in remove:
            stored_inputs.validate_variable_name(name)
        request = UpdateStackVariablesRequest(
            stack=stack, values=values, remove=remove, accept=accepted_codes(accept)
        )
        return await self.connection.write(lambda c: c.UpdateStackVariables, request)
