"""Tells views what the user may do, so that they offer only that. The managers enforce it."""

from __future__ import annotations

from swarmpy.client.client import Client
from swarmpy.core.auth.rbac import EVERYTHING, Grant, allows
from swarmpy.pb.access_pb2 import AccessQuestion, AccessRule


class Permissions:
    """Evaluates the user's rules locally, with one call to the managers for each namespace."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._is_unrestricted: bool | None = None
        self._rules: dict[str, list[AccessRule]] = {}

    async def allows(self, question: AccessQuestion) -> bool:
        if self._is_unrestricted is None:
            self._is_unrestricted = not (await self._client.check_access()).user
        if self._is_unrestricted:
            return True
        namespace = question.namespace
        if namespace not in self._rules:
            self._rules[namespace] = await self._client.access_rules(namespace)
        return allows([Grant(namespace, self._rules[namespace])], question)

    async def is_admin(self) -> bool:
        return await self.allows(EVERYTHING)

    async def refresh(self) -> bool:
        """Read the rules again, and return whether they have changed."""
        known = dict(self._rules)
        current = {namespace: await self._client.access_rules(namespace) for namespace in known}
        self._rules.update(current)
        return current != known
