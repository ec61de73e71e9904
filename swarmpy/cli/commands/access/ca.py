"""`swarmpy swarm ca`: prints the CA certificate, and rotates the CA."""

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags import unsupported
from swarmpy.cli.flags.cluster import ClusterFlags
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render
from swarmpy.core.auth.ca_rotation import pending_nodes, trusted_roots
from swarmpy.core.model.node import is_ready
from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import TimedOut, Unavailable
from swarmpy.pb.objects_pb2 import (
    CA_ROTATION_PHASE_ISSUE,
    CA_ROTATION_PHASE_RETIRE,
    CA_ROTATION_PHASE_TRUST,
    CaRotation,
    Cluster,
    Node,
)

app = command_app()

POLL_S = 0.5
NAMES_MAX = 10
_PHASES = {
    CA_ROTATION_PHASE_TRUST: "phase 1 of 3, adding the new root",
    CA_ROTATION_PHASE_ISSUE: "phase 2 of 3, issuing node certificates",
    CA_ROTATION_PHASE_RETIRE: "phase 3 of 3, removing the old root",
}


@app.command(cls=unsupported.command_with(unsupported.EXTERNAL_CA, *unsupported.OWN_ROOT))
def ca(
    rotate: Annotated[
        bool,
        typer.Option(
            "--rotate",
            help="Replace the CA, or resume a rotation. Invalidates all earlier join tokens and "
            "account credentials.",
        ),
    ] = False,
    pause: Annotated[
        bool,
        typer.Option(
            "--pause",
            help="Pause once both roots are trusted, so that credentials can be replaced.",
        ),
    ] = False,
    detach: Annotated[
        bool, typer.Option("--detach", "-d", help="Do not wait for the rotation to finish.")
    ] = False,
    quiet: Annotated[bool, typer.Option("--quiet", "-q", help="Suppress progress output.")] = False,
    timeout: Annotated[
        float | None,
        typer.Option(
            parser=duration_s, metavar="DURATION", help="Maximum time to wait for the rotation."
        ),
    ] = None,
    *,
    cert_expiry: Annotated[
        str, typer.Option(metavar="DURATION", help="Validity period of the new node certificates.")
    ] = "",
) -> None:
    """Display or rotate the root CA certificate.

    During a rotation, both trusted roots are printed. Progress goes to stderr.
    """
    if not rotate and (pause or detach or cert_expiry or timeout is not None):
        raise typer.BadParameter("--pause, --detach, --cert-expiry and --timeout require --rotate")
    settings = ClusterFlags(cert_expiry=cert_expiry).cluster_settings()
    with SyncClient.connect() as client:
        if cert_expiry:
            client.update_cluster(settings)
        cluster = client.rotate_ca(pause=pause) if rotate else client.cluster()
        if rotate and not detach:
            cluster = _wait(client, timeout, quiet=quiet)
        elif cluster.HasField("ca_rotation") and not quiet:
            pending = pending_nodes(cluster.ca_rotation, client.nodes().nodes)
            render.note(_progress(cluster.ca_rotation, pending))
    render.echo(trusted_roots(cluster).decode().rstrip())


def _wait(client: SyncClient, timeout_s: float | None, *, quiet: bool) -> Cluster:
    """Return the cluster once the rotation has finished or paused. Raises TimedOut."""
    clock, printed = SystemClock(), ""
    started_s = clock.monotonic()
    while True:
        try:
            cluster, nodes = client.cluster(), client.nodes().nodes
        except Unavailable as error:  # an election, for example
            line, result = f"CA rotation: {error.message}", None
        else:
            rotation = cluster.ca_rotation
            pending = pending_nodes(rotation, nodes)
            line = _progress(rotation, pending)
            is_over = not rotation.phase or (rotation.paused and not pending)
            result = cluster if is_over else None
        if line != printed and not quiet:
            render.note(line)
        printed = line
        if result is not None:
            return result
        if timeout_s is not None and clock.monotonic() - started_s >= timeout_s:
            raise TimedOut(
                f"not finished after {timeout_s:g} s; it continues in the background. {line}",
                remedy="start the nodes that are down; or remove those that are lost, with the "
                "data of their volumes, as swarmpy node what-if NODE shows: "
                "swarmpy node rm",
            )
        client.run(clock.sleep(POLL_S))


def _progress(rotation: CaRotation, pending: list[Node]) -> str:
    if not rotation.phase:
        return "CA rotation finished: earlier join tokens and account credentials are invalid"
    if rotation.paused and not pending:
        return (
            "CA rotation paused: all nodes trust both roots; replace account credentials, then "
            "run swarmpy swarm ca --rotate"
        )
    names = [
        (node.description.hostname or node.id) + ("" if is_ready(node) else " (down)")
        for node in sorted(pending, key=lambda node: (is_ready(node), node.description.hostname))
    ]
    more = f" and {len(names) - NAMES_MAX} more" if len(names) > NAMES_MAX else ""
    waiting = f": waiting for {', '.join(names[:NAMES_MAX])}{more}" if names else ""
    return f"CA rotation {_PHASES[rotation.phase]}{waiting}"
