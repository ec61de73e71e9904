"""`kubectl annotate`: add or remove annotations on workloads and Services."""

from swarmpy.cli.kubectl.basic.label import MetadataUpdate, OverwriteOption
from swarmpy.cli.kubectl.change import change_objects
from swarmpy.cli.kubectl.flags import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
)
from swarmpy.cli.kubectl.objects import parse_targets
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.selectors import Selection

app = verb()

ANNOTATABLE_KINDS = frozenset(
    {"Deployment", "ReplicaSet", "ReplicationController", "DaemonSet", "StatefulSet", "Service"}
)


@app.command(cls=Verb)
def annotate(
    targets: TargetsArgument,
    overwrite: OverwriteOption = False,
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
    selector: SelectorOption = "",
) -> None:
    """Add or remove annotations on resources.

    Example: annotate deploy web owner=ann old-
    """
    update = MetadataUpdate.parse(targets, "annotation", overwrite=overwrite)
    for target in parse_targets(update.names):
        if target.kind.name not in ANNOTATABLE_KINDS:
            raise InvalidInput(
                f"annotations are not supported on {target.kind.plural}",
                remedy="annotate a workload or a Service",
            )
    change_objects(update.names, Selection(namespace, selector), update.apply, "annotated")
