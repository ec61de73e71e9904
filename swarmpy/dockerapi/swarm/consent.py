"""Lets a label of a service accept the risks of its write, because Docker's API has no flag."""

import shlex
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from swarmpy.client.transport.consent import accepting
from swarmpy.core.findings.catalogue import accepted_codes
from swarmpy.core.findings.catalogue.images import TAG_MOVED
from swarmpy.errors import InvalidInput, StateConflict

ACCEPT_LABEL: Final = "swarmpy.accept"


@contextmanager
def accepted_by_label(labels: Mapping[str, str], stored: Mapping[str, str]) -> Iterator[None]:
    """Accept the label's items if this write sets it. A label that stays hides no later mistake.

    Only TagMoved lasts, because it takes the place of `pull_policy: always`.

    Raises InvalidInput for an unknown code. A refusal gets the remedy for Docker's clients.
    """
    try:
        items = accepted_codes([labels.get(ACCEPT_LABEL, "")])
    except InvalidInput as error:
        raise InvalidInput(f"label {ACCEPT_LABEL}: {error.message}", remedy=error.remedy) from None
    earlier = stored.get(ACCEPT_LABEL, "")
    if earlier == labels.get(ACCEPT_LABEL):
        items = [item for item in items if item.partition(":")[0] == TAG_MOVED.code]
    try:
        with accepting(items):
            yield
    except StateConflict as error:
        if needed := ",".join(error.fields.get("accept", "").splitlines()):
            label = shlex.quote(f"{ACCEPT_LABEL}={needed}")
            error.remedy = (
                f"if this is intended, give the service the label {label} in the same request: "
                "with --label-add, or under deploy.labels"
            )
            if earlier:
                error.remedy += "; an unchanged label accepts nothing, so first remove it"
        raise
