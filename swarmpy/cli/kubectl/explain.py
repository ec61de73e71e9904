"""`kubectl explain`: which fields an object has, as far as they mean something here."""

from __future__ import annotations

from typing import Annotated

import typer

from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import say
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.decode.kinds import KINDS
from swarmpy.kubernetes.decode.objects import known_fields
from swarmpy.kubernetes.encode.kinds import find_kind

app = verb()


@app.command(cls=Verb)
def explain(path: Annotated[str, typer.Argument(metavar="KIND[.FIELD...]")]) -> None:
    """List the fields of a kind, or below one of them: explain pod.spec.containers."""
    word, *fields = path.split(".")
    kind = find_kind(word)
    if kind.name not in KINDS:
        raise InvalidInput(f"{kind.plural} are made by the swarm; no manifest describes them")
    found = known_fields(kind.name, fields)
    say([f"KIND:     {kind.name}", f"VERSION:  {kind.api_version}", ""])
    if fields:
        say([f"FIELD:    {fields[-1]}", ""])
    say(["FIELDS:", *(f"  {name}" for name in found)] if found else ["It is a plain value."])
