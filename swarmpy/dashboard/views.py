"""The building blocks of pages: live views, streams, actions and paged lists."""

import asyncio
import base64
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any, Literal

from swarmpy.client.client import Client
from swarmpy.dashboard.auth import Session
from swarmpy.dashboard.cache import SwarmState
from swarmpy.dashboard.permissions import Permissions
from swarmpy.errors import InvalidInput, SwarmPyError
from swarmpy.interfaces.clock import Clock
from swarmpy.manifest.text_file import decode_text
from swarmpy.pb.access_pb2 import AccessQuestion

type Json = dict[str, Any]

PAGE_SIZE = 50
NUMBER_MAX = 2**53
ITEMS_PER_STEP = 200


@dataclass(frozen=True, slots=True)
class Params:
    """The parameters that the browser sent. The accessors raise InvalidInput."""

    values: Mapping[str, Any]

    def text(self, name: str, default: str | None = None) -> str:
        value = self.values.get(name, default)
        if not isinstance(value, str) or not _is_unicode(value):
            raise InvalidInput(f"invalid parameter {name!r}: expected text")
        return value

    def number(self, name: str, default: int | None = None) -> int:
        value = self.values.get(name, default)
        if isinstance(value, bool) or not isinstance(value, int) or not 0 <= value <= NUMBER_MAX:
            raise InvalidInput(f"invalid parameter {name!r}: expected a whole number, 0 or more")
        return value

    def reference(self, name: str) -> str:
        """Return an ID or name. An empty one would be a prefix of every ID."""
        if not (value := self.text(name)):
            raise InvalidInput(f"invalid parameter {name!r}: expected a name or an ID")
        return value

    def confirmed(self, name: str) -> str:
        """Return a name that the user has also typed into the field `repeated`."""
        value = self.reference(name)
        if self.text("repeated", "") != value:
            raise InvalidInput("the action was not confirmed", remedy=f"type {value}")
        return value

    def content(self, name: str, default: str | None = None) -> bytes:
        """Return the value of a `content` field."""
        if not _is_unicode(name):  # the name of a file's field includes its key
            raise InvalidInput(f"invalid parameter name {name!r}")
        encoded = self.text(name, default)
        try:
            return base64.b64decode(encoded, validate=True)
        except ValueError:
            raise InvalidInput(f"invalid parameter {name!r}: expected Base64") from None

    def text_content(self, name: str, default: str | None = None) -> str:
        return decode_text(self.content(name, default), name)

    def mapping(self, name: str) -> dict[str, str]:
        value = self.values.get(name, {})
        if not isinstance(value, dict) or not all(map(_is_unicode, value)):
            raise InvalidInput(f"invalid parameter {name!r}: expected an object")
        return {key: Params(value).text(key) for key in value}

    def flag(self, name: str) -> bool:
        return self.values.get(name) is True


def _is_unicode(text: str) -> bool:
    """JSON can contain unpaired surrogates, which protobuf rejects."""
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True


@dataclass(frozen=True, slots=True)
class ViewContext:
    session: Session
    state: SwarmState
    """Empty at first, unless the view lists `tables`."""
    permissions: Permissions
    clock: Clock
    params: Params

    @property
    def client(self) -> Client:
        return self.session.client

    @property
    def now_ms(self) -> int:
        return int(self.clock.now() * 1000)

    async def may_read(self, *questions: AccessQuestion) -> bool:
        for question in questions:
            if not await self.permissions.allows(question):
                return False
        return True

    async def may_act(self, *questions: AccessQuestion) -> bool:
        """Return whether to offer an action or a terminal that needs these permissions."""
        return not self.session.read_only and await self.may_read(*questions)


@dataclass(frozen=True, slots=True)
class View:
    """A JSON model that is computed again when its inputs change, and sent if it differs."""

    render: Callable[[ViewContext], Awaitable[Json]]
    """A SwarmPyError is shown in place of the view, which is then retried."""
    tables: Sequence[str] = ()
    """The tables of `cache.TABLES` whose changes trigger it."""
    refresh_s: float | None = None
    """Also compute it this often, for data that cannot be watched."""
    throttle_s: float = 0.25
    """The shortest pause between two computations."""
    reads_state: bool = True
    """False if `tables` only trigger it, so that it need not wait for the first snapshot."""


@dataclass(frozen=True, slots=True)
class Stream:
    """A sequence of messages, such as log lines. It starts again after a reconnection."""

    messages: Callable[[ViewContext], AsyncGenerator[Json]]


type Action = Callable[[Client, Params], Awaitable[Json]]
"""Handles a POST. The `message` of its result is shown to the user, and so are its `commands`,
which are pairs of a description and a command to copy.
"""


@dataclass(frozen=True, slots=True)
class Field:
    """An input of an action's dialog. Its value becomes the parameter `name`."""

    name: str
    label: str
    kind: Literal["text", "password", "number", "select", "checkbox", "content", "repeat"] = "text"
    """`content` is typed or uploaded, and sent in Base64. `repeat` accepts only the subject."""
    initial: str | int = ""
    options: Sequence[tuple[str, str]] = ()
    """The values of a `select`, each with its label."""
    hint: str = ""
    required: bool = True
    group: str = ""
    """The title of a collapsed section, for an optional field that few users need."""


@dataclass(frozen=True, slots=True)
class Offer:
    """A button that runs an action. It is shown only to users who have the permission."""

    action: str
    label: str
    params: Json
    permission: AccessQuestion | Sequence[AccessQuestion]
    confirm: str = ""
    """The consequence, which the user must confirm first."""
    danger: bool = False
    fields: Sequence[Field] = ()
    submit: str = ""
    """The label of the dialog's button, if it is not `label`."""
    next_page: Sequence[str] = ()
    """The path to open afterwards, for example if the action removes the page's object."""
    seen: Mapping[str, str] = field(default_factory=dict)
    """The versions of the objects that it changes, from the functions of `seen.py`."""

    @property
    def permissions(self) -> Sequence[AccessQuestion]:
        return [self.permission] if isinstance(self.permission, AccessQuestion) else self.permission


async def permitted(ctx: ViewContext, subject: str, offers: Iterable[Offer]) -> list[Json]:
    """Return the models of the offers that the user may take. `subject` names their object."""
    return [
        {
            "action": offer.action,
            "label": offer.label,
            "subject": subject,
            "params": {**offer.params, "seen": offer.seen},
            "confirm": offer.confirm,
            "danger": offer.danger,
            "fields": list(map(asdict, offer.fields)),
            "submit": offer.submit or offer.label,
            "next_page": offer.next_page,
        }
        for offer in offers
        if await ctx.may_act(*offer.permissions)
    ]


async def map_in_steps[T](
    function: Callable[[Any], T], items: Iterable[Any], step: int = ITEMS_PER_STEP
) -> list[T]:
    """Map over many items without holding up the event loop."""
    results = []
    for count, item in enumerate(list(items), 1):
        results.append(function(item))
        if count % step == 0:
            await asyncio.sleep(0)
    return results


async def searched[T](
    ctx: ViewContext, items: Sequence[T], text_of: Callable[[T], str]
) -> Sequence[T]:
    """Return the items whose `text_of` contains every word of the parameter `search`."""
    if not (words := ctx.params.text("search", "").lower().split()):
        return items
    texts = await map_in_steps(lambda item: text_of(item).lower(), items)
    return [
        item for item, text in zip(items, texts, strict=True) if all(word in text for word in words)
    ]


async def paged[T](
    ctx: ViewContext,
    items: Sequence[T],
    row_of: Callable[[T], Json],
    text_of: Callable[[T], str],
) -> Json:
    """Return the page of sorted `items` that the parameters `search` and `offset` select."""
    items = await searched(ctx, items, text_of)
    last_page = max(0, len(items) - 1) // PAGE_SIZE * PAGE_SIZE
    offset = min(ctx.params.number("offset", 0), last_page)
    rows = [row_of(item) for item in items[offset : offset + PAGE_SIZE]]
    return {"rows": rows, "total": len(items), "offset": offset, "limit": PAGE_SIZE}


def error_model(error: SwarmPyError) -> Json:
    """A refusal has `accept`, the parameter with which the same action goes ahead."""
    model = {"kind": type(error).__name__, "message": error.message, "remedy": error.remedy}
    if accept := error.fields.get("accept"):
        model |= {"accept": accept, "remedy": "if this is intended, accept it"}
    return model
