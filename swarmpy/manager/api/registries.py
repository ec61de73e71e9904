"""Handlers for registry credentials.

Passwords are sent to the nodes that pull from the registry and are never returned by these
handlers.
"""

import asyncio

from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.container.images import canonical_repository, images_of
from swarmpy.core.container.logins import best_login, covers, login_prefix
from swarmpy.core.validation.access import validate_login
from swarmpy.errors import InUse, NotFound, Unavailable
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.storage.users import all_workloads
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import (
    ListRegistriesRequest,
    ListRegistriesResponse,
    LoginRegistryRequest,
    LogoutRegistryRequest,
    LogoutRegistryResponse,
)
from swarmpy.pb.objects_pb2 import RegistryCredential
from swarmpy.rpc import call_warnings
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

VERIFY_TIMEOUT_S = 10.0


class Registries:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def login_registry(self, request: LoginRegistryRequest) -> RegistryCredential:
        """Store or replace the login with a prefix and a namespace, which need not exist yet.

        Raises:
            InvalidInput: the request is invalid, or the registry refuses the credentials.
            InUse: the namespace is being removed, and the login would outlive it.
            WrongState: a manager would ignore the path or the namespace.
        """
        validate_login(request)
        login = RegistryCredential(
            id=self._ctx.ids.new_id(),
            registry=login_prefix(request.registry),
            namespace=request.namespace,
            username=request.username,
            password=request.password,
        )
        if not request.skip_verify:
            await self._verify(login)

        def decide(tx: Transaction) -> str:
            if any(stack.removing for stack in tx.view.stacks.by("name", login.namespace)):
                raise InUse(f"namespace {login.namespace} is being removed", remedy="retry later")
            _warn_of_replacement(tx.view, login)
            if (existing := _find(tx.view, request)) is None:
                if "/" in login.registry and not login.namespace and len(tx.view.accounts):
                    call_warnings.warn(
                        f"the members of every namespace can run the images of {login.registry}; "
                        "to prevent that, remove this login and add it with --namespace"
                    )
                tx.registry_credentials.create(login)
                return login.id
            with tx.registry_credentials.edit(existing.id) as row:
                row.username, row.password = login.username, login.password
            return existing.id

        row_id = await self._ctx.write(decide)
        return without_password(self._ctx.store.view.registry_credentials.get(row_id))

    async def _verify(self, credential: RegistryCredential) -> None:
        """Only warn if there is no verdict: nodes may reach a registry that the leader cannot."""
        reason = "the leader runs without a container engine"
        if self._ctx.images is not None:
            try:
                async with asyncio.timeout(VERIFY_TIMEOUT_S):
                    await self._ctx.images.verify_login(credential)
            except TimeoutError:
                reason = f"no response within {VERIFY_TIMEOUT_S:g} s"
            except Unavailable as error:
                reason = error.message
            else:
                return
        call_warnings.warn(f"the login for {credential.registry} was not verified: {reason}")

    async def list_registries(self, request: ListRegistriesRequest) -> ListRegistriesResponse:
        rows = (await self._ctx.read()).registry_credentials
        wanted = (row for row in rows if request.namespace in {"", row.namespace})
        return ListRegistriesResponse(registries=map(without_password, wanted))

    async def logout_registry(self, request: LogoutRegistryRequest) -> LogoutRegistryResponse:
        """Delete a login. Images that were already pulled are kept."""

        def decide(tx: Transaction) -> None:
            if (existing := _find(tx.view, request)) is None:
                raise _not_found(tx.view, request)
            tx.registry_credentials.delete(existing.id)

        await self._ctx.write(decide)
        return LogoutRegistryResponse()


def _find(
    view: View, request: LoginRegistryRequest | LogoutRegistryRequest
) -> RegistryCredential | None:
    rows = view.registry_credentials.by("registry", login_prefix(request.registry))
    return next((row for row in rows if row.namespace == request.namespace), None)


def _not_found(view: View, request: LogoutRegistryRequest) -> NotFound:
    """Only an administrator is told which other namespaces have a login with that prefix."""
    prefix, own = login_prefix(request.registry), request.namespace
    rows = view.registry_credentials.by("registry", prefix) if caller_may(view, EVERYTHING) else ()
    commands = sorted((f"rm {prefix}", row.namespace) for row in rows) or [("ls", own)]
    hints = (f"swarmpy registry {verb}{name and ' --namespace '}{name}" for verb, name in commands)
    scope = f"in namespace {own!r}" if own else "among the logins without a namespace"
    return NotFound(f"no registry is named {prefix!r} {scope}", remedy=", or ".join(hints))


def _warn_of_replacement(view: View, new: RegistryCredential) -> None:
    """Name the workloads for which `new` replaces a login with the same or a shorter prefix.

    A new token for the login of a single repository is routine.
    """
    names, users, namespaces = set[str](), set[str](), Namespaces(view)
    for row in all_workloads(view):
        namespace = namespaces.of_object(row)
        for image in images_of(row.spec.task) if new.namespace in {"", namespace} else ():
            old = best_login(view.registry_credentials, image, new.namespace)
            if not (old and covers(new.registry, image) and len(old.registry) <= len(new.registry)):
                continue
            is_routine = old.password == new.password or old.registry == canonical_repository(image)
            if not (is_routine and old.username == new.username):
                question = AccessQuestion(verb="list", resource="deployments", namespace=namespace)
                names.add(row.spec.name if caller_may(view, question) else "other services")
                users.add(old.username)
    if names:
        call_warnings.warn(
            f"this replaces the login of {', '.join(sorted(users))} for {new.registry}; "
            f"the new one must allow the images of {', '.join(sorted(names))}"
        )


def without_password(row: RegistryCredential) -> RegistryCredential:
    """Return a copy of a credential without its password."""
    redacted = RegistryCredential()
    redacted.CopyFrom(row)
    redacted.ClearField("password")
    return redacted
