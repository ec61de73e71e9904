"""Tells views what the user may do, so that they offer only that. The managers enforce it."""

from swarmpy.client.client import Client
from swarmpy.core.auth.rbac import EVERYTHING, Grant, allows
from swarmpy.pb.access_pb2 import AccessQuestion, AccessRule


class Permissions:
    """Evaluates the user's rules locally, with one call to the managers for each namespace."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._is_unrestricted: bool | None = None
        self._digest = ""
        self._rules: dict[str, list[AccessRule]] = {}

    async def load(self) -> None:
        """Record the state that `have_changed` compares with. Later calls do nothing."""
        if self._is_unrestricted is None:
            access = await self._client.check_access()
            self._is_unrestricted = not access.user
            self._digest = self._digest or access.rules_digest

    async def allows(self, question: AccessQuestion) -> bool:
        await self.load()
        if self._is_unrestricted:
            return True
        namespace = question.namespace
        if namespace not in self._rules:
            self._rules[namespace] = await self._client.access_rules(namespace)
        return allows([Grant(namespace, self._rules[namespace])], question)

    async def is_admin(self) -> bool:
        return await self.allows(EVERYTHING)

    async def have_changed(self) -> bool:
        """Return whether the user's rules have changed in any namespace."""
        await self.load()
        if self._is_unrestricted:
            return False
        return (await self._client.check_access()).rules_digest != self._digest
