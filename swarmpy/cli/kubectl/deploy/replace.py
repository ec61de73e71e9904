"""`kubectl replace`: replace existing objects from Kubernetes manifests."""

from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.kubectl.manifests import ApplyFlags, apply_manifests
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.pb.control_pb2 import APPLY_MODE_REPLACE

app = verb()


@app.command(cls=Verb)
@with_flags
def replace(*, flags: ApplyFlags) -> None:
    """Replace resources from Kubernetes manifests. Fails if one does not exist."""
    apply_manifests(flags, APPLY_MODE_REPLACE, flags.guard())
