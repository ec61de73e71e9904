"""Tells views what the user may do, so that they offer only that. The managers enforce it."""

from __future__ import annotations

from collections.abc import Sequence

from swarmpy.client.client import Client
from swarmpy.core.auth.rbac import EVERYTHING, Grant, allows
from swarmpy.pb.access_pb2 import AccessQuestion, AccessRule

WATCHED_NAMESPACES_MAX = 20
"""Users who see more have cluster-wide roles, and those rules are always read."""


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

    async def refresh(self, visible: Sequence[str]) -> bool:
        """Read the rules again, and return whether any that were read before have changed.

        `visible` are the namespaces whose objects the user has been sent.
        """
        if await self.is_admin() and self._is_unrestricted:
            return False
        known = dict(self._rules)
        for namespace in {*known, *visible[:WATCHED_NAMESPACES_MAX]}:
            self._rules[namespace] = await self._client.access_rules(namespace)
        return any(self._rules[namespace] != rules for namespace, rules in known.items())
