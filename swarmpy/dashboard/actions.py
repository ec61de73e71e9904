"""Plans an action, and runs it only on the state for which it was planned."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from weakref import WeakValueDictionary

from swarmpy.client.client import Client
from swarmpy.client.transport.consent import accepting
from swarmpy.core.findings.catalogue import accepted_codes
from swarmpy.dashboard.pages import ACTIONS, PLANS
from swarmpy.dashboard.plans import Plan
from swarmpy.dashboard.seen import Seen, changes_since
from swarmpy.dashboard.views import Json, Params
from swarmpy.errors import NotFound, StateConflict
from swarmpy.rpc import call_warnings


class Actions:
    def __init__(self) -> None:
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def plan(self, name: str, client: Client, params: Params) -> Json:
        """Return an action's plan. It is empty if the leader has no dry run for the action."""
        _require_action(name)
        seen = params.mapping("seen")
        # Read first, so that a change during the dry run makes the plan outdated.
        changes = await changes_since(client, seen)
        plan = await PLANS[name](client, params) if name in PLANS else Plan()
        plan.risks[:0] = (f"in the meantime, {x.text}. {plan.if_changed}" for x in changes.values())
        plan.params["seen"] = seen | {key: change.version for key, change in changes.items()}
        return plan.model()

    async def run(self, name: str, client: Client, params: Params) -> Json:
        """Raises StateConflict if an object in the parameter `seen` has changed."""
        _require_action(name)
        accept = accepted_codes(params.text("accept", "").splitlines())
        warnings: list[str] = []
        async with self._unchanged(client, params.mapping("seen")):
            with call_warnings.handled_by(warnings.append), accepting(accept):
                result = await ACTIONS[name](client, params)
        return {**result, "call_warnings": list(dict.fromkeys(warnings))}

    @asynccontextmanager
    async def _unchanged(self, client: Client, seen: Seen) -> AsyncIterator[None]:
        """Check the objects, and let no other action of this server change them until the end."""
        async with AsyncExitStack() as locks:
            for key in sorted(seen):
                await locks.enter_async_context(self._locks.setdefault(key, asyncio.Lock()))
            if changes := await changes_since(client, seen):
                texts = "; ".join(change.text for change in changes.values())
                raise StateConflict(
                    "nothing was changed, because the plan was out of date",
                    remedy=f"in the meantime, {texts}",
                )
            yield


def _require_action(name: str) -> None:
    if name not in ACTIONS:
        raise NotFound("unknown action", remedy="reload the page")
