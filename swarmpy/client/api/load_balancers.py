"""Client methods for load balancers, which are defined separately from services."""

from collections.abc import Sequence

from swarmpy.client.api.calls import Calls
from swarmpy.core.findings.catalogue import accepted_codes
from swarmpy.pb.control_pb2 import (
    CreateLoadBalancerRequest,
    GetLoadBalancerRequest,
    ListLoadBalancersRequest,
    LoadBalancerSummary,
    RemoveLoadBalancerRequest,
    UpdateLoadBalancerRequest,
)
from swarmpy.pb.objects_pb2 import LoadBalancer
from swarmpy.pb.specs_pb2 import LoadBalancerSpec


class LoadBalancerCalls(Calls):
    """A load balancer is referenced by ID, unique ID prefix or name."""

    async def create_load_balancer(
        self, spec: LoadBalancerSpec, *, accept: Sequence[str] = ()
    ) -> LoadBalancer:
        """Create a load balancer: a name and address for all ready tasks that match a selector.

        Raises:
            AlreadyExists: the name is taken.
            NotFound: one of its networks does not exist.
        """
        request = CreateLoadBalancerRequest(spec=spec, accept=accepted_codes(accept))
        return await self.connection.write(lambda c: c.CreateLoadBalancer, request)

    async def update_load_balancer(
        self, spec: LoadBalancerSpec, *, version: int = 0
    ) -> LoadBalancer:
        """Replace the spec of the load balancer that has the same name.

        A new selector applies to all new connections at once.

        Raises:
            Conflict: the load balancer has changed since `version`.
        """
        request = UpdateLoadBalancerRequest(spec=spec, version=version)
        return await self.connection.write(lambda c: c.UpdateLoadBalancer, request)

    async def load_balancers(self) -> list[LoadBalancerSummary]:
        """List load balancers, each with its ready task count or the reason why it has none."""
        request = ListLoadBalancersRequest()
        response = await self.connection.read(lambda c: c.ListLoadBalancers, request)
        return list(response.load_balancers)

    async def load_balancer(self, ref: str) -> LoadBalancerSummary:
        """Return one load balancer. Raises NotFound."""
        request = GetLoadBalancerRequest(load_balancer=ref)
        return await self.connection.read(lambda c: c.GetLoadBalancer, request)

    async def remove_load_balancer(self, ref: str) -> None:
        """Remove a load balancer. Its tasks keep running. Raises NotFound."""
        request = RemoveLoadBalancerRequest(load_balancer=ref)
        await self.connection.write(lambda c: c.RemoveLoadBalancer, request)
