"""`kubectl annotate`: add or remove annotations on workloads and Services."""

from __future__ import annotations

from swarmpy.cli.kubectl.change import change_each
from swarmpy.cli.kubectl.label import Marks, OverwriteOption
from swarmpy.cli.kubectl.scope import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
)
from swarmpy.cli.kubectl.targets import read_targets
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.encode.selectors import Wanted

app = verb()

NOTED = frozenset(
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
    marks = Marks.read(targets, "annotation", overwrite=overwrite)
    for target in read_targets(marks.names):
        if target.kind.name not in NOTED:
            raise InvalidInput(
                f"annotations are not supported on {target.kind.plural}",
                remedy="annotate a workload or a Service",
            )
    change_each(marks.names, Wanted(namespace, selector), marks.put, "annotated")
