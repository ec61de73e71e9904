"""Pushes an image and shows the progress on stderr."""

import sys
import time
from collections.abc import Sequence

from swarmpy import Client
from swarmpy.cli.output import render
from swarmpy.cli.output.render import ProgressMode
from swarmpy.cli.output.table import format_size
from swarmpy.pb.images_pb2 import PushImageResult
from swarmpy.pb.objects_pb2 import Node

BAR_WIDTH = 20
REDRAW_S = 0.1
LOG_INTERVAL_S = 5.0
"""Without a terminal, a line is printed at most this often."""


class ProgressBar:
    """Redraws one line on a terminal, and prints occasional lines elsewhere."""

    def __init__(self, label: str) -> None:
        self._label = label
        self._is_live = render.is_terminal(sys.stderr)
        self._shown_s = 0.0 if self._is_live else time.monotonic()

    def update(self, done_bytes: int, total_bytes: int) -> None:
        now_s, is_done = time.monotonic(), done_bytes >= total_bytes
        is_due = now_s - self._shown_s >= (REDRAW_S if self._is_live else LOG_INTERVAL_S)
        if not is_due and not (is_done and self._is_live):
            return
        self._shown_s = now_s
        filled = BAR_WIDTH * done_bytes // max(total_bytes, 1)
        bar = f"[{'=' * filled:{BAR_WIDTH}}] {format_size(done_bytes)}/{format_size(total_bytes)}"
        line = f"{self._label} {'storing copies' if is_done else bar}"
        (render.show_status if self._is_live else render.note)(line)


async def push_with_progress(  # noqa: PLR0913  those of `push_image`
    client: Client,
    image: str,
    namespace: str,
    *,
    mode: ProgressMode = ProgressMode.LOG,
    built: bool = False,
    repository: str = "",
    nodes: Sequence[Node] | None = None,
) -> PushImageResult:
    """Call `push_image`, and show its progress. In the mode LOG, print what was sent."""
    bar = ProgressBar(f"pushing {repository or image}"[:36])
    try:
        result = await client.push_image(
            image,
            namespace=namespace,
            on_progress=_ignore if mode is ProgressMode.NONE else bar.update,
            built=built,
            repository=repository,
            nodes=nodes,
        )
    finally:
        render.clear_status()
    if mode is ProgressMode.LOG:
        _report(result)
    return result


def _ignore(_done_bytes: int, _total_bytes: int) -> None:
    pass


def _report(result: PushImageResult) -> None:
    copies = len(result.image.node_ids)
    render.note(
        f"pushed {result.image.name}: sent {format_size(result.sent_bytes)} of "
        f"{format_size(result.image.size_bytes)}, {copies} {'copy' if copies == 1 else 'copies'}"
    )
