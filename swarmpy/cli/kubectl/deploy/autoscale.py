"""`kubectl autoscale`: create a HorizontalPodAutoscaler for a workload."""

from typing import Annotated

import typer

from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.kubectl.flags import TargetsArgument
from swarmpy.cli.kubectl.generators import GeneratorFlags, build_object, create_object
from swarmpy.cli.kubectl.objects import parse_targets
from swarmpy.cli.kubectl.verb import Verb, verb

app = verb()


@app.command(cls=Verb)
@with_flags
def autoscale(
    targets: TargetsArgument,
    most: Annotated[int, typer.Option("--max", min=1, help="Maximum number of pods.")],
    least: Annotated[int, typer.Option("--min", min=1, help="Minimum number of pods.")] = 1,
    cpu_percent: Annotated[
        int, typer.Option(min=1, help="Target average CPU usage, in percent of the request.")
    ] = 80,
    *,
    flags: GeneratorFlags,
) -> None:
    """Create an autoscaler for a deployment.

    Example: autoscale deployment web --min=2 --max=10
    """
    for target in parse_targets(targets):
        for name in target.names:
            reference = {
                "apiVersion": target.kind.api_version,
                "kind": target.kind.name,
                "name": name,
            }
            spec = {
                "scaleTargetRef": reference,
                "minReplicas": least,
                "maxReplicas": most,
                "targetCPUUtilizationPercentage": cpu_percent,
            }
            create_object(
                build_object("HorizontalPodAutoscaler", "autoscaling/v1", name, spec), flags
            )
