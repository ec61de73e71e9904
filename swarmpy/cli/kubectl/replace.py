"""`kubectl replace`: the objects of manifests of Kubernetes, which must be there."""

from __future__ import annotations

from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.kubectl.manifests import ApplyFlags, ask
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.pb.control_pb2 import APPLY_MODE_REPLACE

app = verb()


@app.command(cls=Verb)
@with_flags
def replace(*, flags: ApplyFlags) -> None:
    """Change the objects in manifests of Kubernetes; refuse when one of them is missing."""
    ask(flags, APPLY_MODE_REPLACE)
