"""What the two ways into admission webhooks share: `review.py` and `native_review.py`."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.auth.audit import ADMINISTRATOR
from swarmpy.core.auth.rbac import SUPERUSERS, groups_of_user
from swarmpy.core.model.kubernetes.kubernetes_object import MUTATING, VALIDATING, WEBHOOK_GROUP
from swarmpy.errors import SwarmPyError
from swarmpy.manager.auth.service_accounts import sso_account
from swarmpy.manager.kubernetes.authors import current_author
from swarmpy.store.view import View

WEBHOOKS_TIMEOUT_S: Final = 60
"""For all calls that one request causes."""
CONCURRENT_OBJECTS: Final = 16
"""Per request. Requests share no limit, so a slow webhook delays only those that it matches."""


def has_admission_webhooks(view: View) -> bool:
    rows = view.kubernetes_objects
    return any(rows.by("kind", f"{WEBHOOK_GROUP}/{kind}") for kind in (MUTATING, VALIDATING))


def user_info(view: View) -> tuple[str, list[str]]:
    """Return the name and the groups of the current caller."""
    author = current_author()
    if not author.user:
        return ADMINISTRATOR, groups_of_user(ADMINISTRATOR, [SUPERUSERS])
    person = None if author.groups else sso_account(view, author.user)
    return author.user, groups_of_user(author.user, person.sso.groups if person else author.groups)


async def review_each[T](
    items: Iterable[T], review: Callable[[T], Awaitable[None]], deadline_s: float
) -> None:
    """Review several objects at once, until the first error or a time of the event loop."""
    pending = iter(items)

    async def work() -> None:
        for item in pending:
            await review(item)

    try:
        async with asyncio.timeout_at(deadline_s), raising_first_error() as group:
            for _ in range(CONCURRENT_OBJECTS):
                group.create_task(work())
    except TimeoutError:
        raise SwarmPyError(
            f"the webhooks for this request took more than {WEBHOOKS_TIMEOUT_S} s, so nothing "
            "was written",
            remedy="repair the slow webhook, or write fewer objects at once",
        ) from None


def new_deadline_s() -> float:
    return asyncio.get_running_loop().time() + WEBHOOKS_TIMEOUT_S
