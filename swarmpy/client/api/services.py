"""Client methods for services and their updates."""

from collections.abc import Mapping, Sequence

from swarmpy.client.api.calls import Calls
from swarmpy.core.findings.catalogue import accepted_codes
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    GetServiceRequest,
    ListRevisionsRequest,
    ListServicesRequest,
    ListServicesResponse,
    PauseServiceRequest,
    PromoteServiceRequest,
    RemoveServiceRequest,
    RestartServiceRequest,
    ResumeServiceRequest,
    RollbackServiceRequest,
    ScaleServiceRequest,
    SetStoppedRequest,
    SetStoppedResponse,
    UpdateServiceRequest,
)
from swarmpy.pb.objects_pb2 import Revision, Service
from swarmpy.pb.specs_pb2 import ServiceSpec


class ServiceCalls(Calls):
    """A service is referenced by ID, unique ID prefix or name.

    A change with a risk raises StateConflict, unless `accept` has it as CODE or CODE:OBJECT.
    """

    async def create_service(self, spec: ServiceSpec, *, accept: Sequence[str] = ()) -> Service:
        """Create a service; its tasks start later. Raises AlreadyExists, InvalidInput or InUse."""
        return await self.connection.write(
            lambda c: c.CreateService,
            CreateServiceRequest(spec=spec, accept=accepted_codes(accept)),
        )

    async def services(self, *, stack: str = "") -> ListServicesResponse:
        """List all services, or those of one stack, with their task counts."""
        return await self.connection.read(
            lambda c: c.ListServices, ListServicesRequest(stack=stack)
        )

    async def service(self, ref: str) -> Service:
        """Return one service. Raises NotFound or Ambiguous."""
        return await self.connection.read(lambda c: c.GetService, GetServiceRequest(service=ref))

    async def update_service(
        self,
        ref: str,
        spec: ServiceSpec,
        *,
        version: int = 0,
        reason: str = "",
        image_digests: Mapping[str, str] | None = None,
        accept: Sequence[str] = (),
    ) -> Service:
        """Replace the service's spec. Tasks are replaced according to its update settings.

        Pass the `version` of the service that `spec` was derived from to avoid overwriting a
        concurrent change; without it the update is unconditional. `reason` is recorded in the new
        revision. `image_digests` come from `resolve_images`; a changed digest replaces the tasks
        even if the spec is the same.

        Raises:
            Conflict: the service has changed since `version`.
        """
        request = UpdateServiceRequest(
            service=ref,
            version=version,
            spec=spec,
            reason=reason,
            image_digests=image_digests,
            accept=accepted_codes(accept),
        )
        return await self.connection.write(lambda c: c.UpdateService, request)

    async def scale(self, ref: str, replicas: int, *, accept: Sequence[str] = ()) -> Service:
        """Set the number of replicas, or of completions for a replicated job.

        Raises:
            WrongState: the service's mode cannot be scaled.
        """
        request = ScaleServiceRequest(service=ref, replicas=replicas, accept=accepted_codes(accept))
        return await self.connection.write(lambda c: c.ScaleService, request)

    async def rollback(self, ref: str, *, revision: int = 0, accept: Sequence[str] = ()) -> Service:
        """Roll back to the previous spec, or to that of `revision`.

        Raises:
            WrongState: there is no previous spec.
            NotFound: the revision is no longer retained, or refers to a removed object.
        """
        request = RollbackServiceRequest(
            service=ref, revision=revision, accept=accepted_codes(accept)
        )
        return await self.connection.write(lambda c: c.RollbackService, request)

    async def revisions(self, ref: str, *, hide_stored: bool = False) -> list[Revision]:
        """List the service's revisions, oldest first. The last one is current.

        `hide_stored` masks the values of its stack's stored variables.
        """
        request = ListRevisionsRequest(service=ref, hide_stored=hide_stored)
        return list((await self.connection.read(lambda c: c.ListRevisions, request)).revisions)

    async def pause(self, ref: str) -> Service:
        """Pause current and future updates of the service until it is resumed."""
        request = PauseServiceRequest(service=ref)
        return await self.connection.write(lambda c: c.PauseService, request)

    async def resume(self, ref: str) -> Service:
        """Resume updates, including one that was paused because it failed."""
        request = ResumeServiceRequest(service=ref)
        return await self.connection.write(lambda c: c.ResumeService, request)

    async def promote(self, ref: str) -> Service:
        """End the service's canary and continue its update. Raises WrongState if it has none."""
        request = PromoteServiceRequest(service=ref)
        return await self.connection.write(lambda c: c.PromoteService, request)

    async def restart(self, ref: str, *, accept: Sequence[str] = ()) -> Service:
        """Replace every task with a rolling update. A job runs again."""
        request = RestartServiceRequest(service=ref, accept=accepted_codes(accept))
        return await self.connection.write(lambda c: c.RestartService, request)

    async def stop_services(self, *refs: str, stack: str = "") -> SetStoppedResponse:
        """Stop services, dependents first. They keep their data, logs and replica count.

        With `stack`, the references are names of its services and cron jobs, and none means all.
        Pass the response to `wait_done` to wait until the containers have stopped.
        """
        request = SetStoppedRequest(stack=stack, services=refs, stopped=True)
        return await self.connection.write(lambda c: c.SetStopped, request)

    async def start_services(self, *refs: str, stack: str = "") -> SetStoppedResponse:
        """Start stopped services, after their dependencies. Used like `stop_services`."""
        request = SetStoppedRequest(stack=stack, services=refs)
        return await self.connection.write(lambda c: c.SetStopped, request)

    async def remove_service(self, ref: str, *, volumes: bool = False) -> str:
        """Stop a service's tasks and remove it. With `volumes`, also delete its slot volumes.

        Returns the service's ID. Use `wait_gone` to wait until the name can be reused.
        """
        request = RemoveServiceRequest(service=ref, volumes=volumes)
        return (await self.connection.write(lambda c: c.RemoveService, request)).id
