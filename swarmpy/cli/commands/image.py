"""`swarmpy image`: sends local images to the swarm, so that no registry is needed."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ListFlags, with_flags
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.push_progress import push_with_progress
from swarmpy.cli.output.table import Columns, format_size
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.service import NO_STACK
from swarmpy.errors import PermissionDenied
from swarmpy.pb.images_pb2 import PushedImage

app = group_app(
    "Push images to the swarm without a registry.\n\nA pushed image belongs to one namespace, "
    "and only that namespace's services can run it."
)

NamespaceOption = Annotated[
    str, typer.Option("--namespace", "-n", help="The stack or namespace that the image belongs to.")
]


@app.command("push")
def push(
    image: Annotated[str, typer.Argument(metavar="IMAGE", help="An image on the local engine.")],
    namespace: NamespaceOption = NO_STACK,
) -> None:
    """Send a local image to the swarm and print its content ID.

    Only the layers that the swarm lacks are sent. Two nodes keep a copy, and other nodes fetch it
    from them. Running services keep their version until they are deployed or updated again.
    """
    with SyncClient.connect() as client, _suggesting_namespace(namespace):
        result = client.run(push_with_progress(client.client, image, namespace))
    for warning in result.warnings:
        render.warn(warning)
    render.echo(result.image.content_id)


@app.command("ls")
@with_flags
def ls(
    flags: ListFlags,
    namespace: Annotated[
        str, typer.Option("--namespace", "-n", help="Default: all namespaces.", show_default=False)
    ] = "",
) -> None:
    """List pushed images and the nodes that hold them."""
    with SyncClient.connect() as client:
        listed = client.pushed_images(namespace)
        names = _node_names(client)

    def state(image: PushedImage) -> str:
        use = "in use" if image.id in listed.used_ids else "unused"
        return f"{use}, superseded" if image.superseded else use

    columns: Columns[PushedImage] = {
        "NAMESPACE": lambda row: row.namespace,
        "NAME": lambda row: row.name,
        "ID": _short_id,
        "PLATFORM": lambda row: f"{row.platform.os}/{row.platform.architecture}",
        "SIZE": lambda row: format_size(row.size_bytes),
        "AGE": lambda row: time.age(row.pushed_at_ms),
        "STATE": state,
        "NODES": lambda row: ", ".join(sorted(names.get(key, key) for key in row.node_ids)),
    }
    render.listing(listed.images, columns, _short_id, flags)


@app.command("rm")
def rm(
    images: Annotated[
        list[str],
        typer.Argument(metavar="IMAGE...", help="A name, for all its versions, or an ID."),
    ],
    namespace: NamespaceOption = NO_STACK,
    force: Annotated[
        bool, typer.Option("--force", "-f", help="Remove the image even if it is in use.")
    ] = False,
) -> None:
    """Remove pushed images from the swarm and its nodes."""
    with SyncClient.connect() as client, _suggesting_namespace(namespace):
        for image in images:
            client.remove_pushed_image(image, namespace=namespace, force=force)
            render.echo(image)


@contextmanager
def _suggesting_namespace(namespace: str) -> Iterator[None]:
    try:
        yield
    except PermissionDenied as error:
        if namespace == NO_STACK:
            error.remedy = f"name your namespace with --namespace, or {error.remedy}"
        raise


def _short_id(image: PushedImage) -> str:
    return image.content_id.removeprefix("sha256:")[:12]


def _node_names(client: SyncClient) -> dict[str, str]:
    """Return node id -> name."""
    nodes = client.visible_nodes()
    return {
        node.id: node.description.hostname + ("" if is_ready(node) else " (down)") for node in nodes
    }
