"""`kubectl get`: list objects and optionally watch them for changes."""

from __future__ import annotations

import gc
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.kubectl.objects import matching, reads_of, tables_of
from swarmpy.cli.kubectl.output import Found, OutputFlags, Table, in_order, show_whole
from swarmpy.cli.kubectl.scope import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
    say_none_found,
)
from swarmpy.cli.kubectl.targets import Target, read_targets
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output import time
from swarmpy.client.picture import Picture
from swarmpy.errors import NotFound
from swarmpy.kubernetes.encode.selectors import Wanted

app = verb()


@dataclass(frozen=True, slots=True)
class GetFlags(OutputFlags):
    """Flags that select the objects and the output format."""

    namespace: NamespaceOption = DEFAULT_NAMESPACE
    everywhere: Annotated[
        bool, typer.Option("--all-namespaces", "-A", help="List resources in all namespaces.")
    ] = False
    selector: SelectorOption = ""
    field_selector: Annotated[
        str, typer.Option(metavar="FIELDS", help="Field selector, such as status.phase=Running.")
    ] = ""
    watch: Annotated[bool, typer.Option("--watch", "-w", help="Keep watching for changes.")] = False
    ignore_not_found: Annotated[
        bool, typer.Option("--ignore-not-found", help="Succeed if a resource does not exist.")
    ] = False

    @property
    def wanted(self) -> Wanted:
        namespace = None if self.everywhere else self.namespace
        return Wanted(namespace, self.selector, self.field_selector)


@app.command(cls=Verb)
@with_flags
def get(targets: TargetsArgument, flags: GetFlags) -> None:
    """Display one or more resources: nodes, pods, deployments, services, jobs, events, all, ..."""
    asked = read_targets(targets)
    view = _View(asked, flags)
    picture = Picture()
    with SyncClient.connect() as client:
        reads = reads_of(asked, flags.wanted)
        if flags.watch:
            reads += reads_of(asked, flags.wanted, "watch")
        for changes in client.watch(tables_of(asked), reads=reads):
            picture.take(changes)
            with _without_collector():
                view.show(picture)
            if not flags.watch:
                return


@contextmanager
def _without_collector() -> Iterator[None]:
    """Disable the cyclic GC while building many objects that all stay alive; saves about 25%."""
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


class _View:
    """Prints all objects once, then only those that changed."""

    def __init__(self, asked: Sequence[Target], flags: GetFlags) -> None:
        self._asked = asked
        self._flags = flags
        self._table = Table(
            flags,
            with_namespace=flags.everywhere,
            with_kind=len({target.kind.name for target in asked}) > 1,
            now_s=lambda: time.now_ms() / 1000,
        )
        self._shown: dict[str, Any] | None = None
        """UID -> the last printed form of the object. None before the first listing."""

    def show(self, picture: Picture) -> None:
        try:
            found = in_order(matching(picture, self._asked, self._flags.wanted), self._flags)
        except NotFound:
            if self._flags.ignore_not_found or self._shown is not None:
                return
            raise
        if not self._flags.watch:
            self._print(found)
            return
        said = {one["metadata"]["uid"]: self._said(kind, one) for kind, one in found}
        before = self._shown or {}
        news = [
            each for each in found if before.get(uid := each[1]["metadata"]["uid"]) != said[uid]
        ]
        if news or self._shown is None:
            self._print(news)
        self._shown = said

    def _said(self, kind: Any, one: Any) -> Any:
        return self._table.cells(kind, one) if self._flags.is_table else one

    def _print(self, found: Sequence[Found]) -> None:
        is_one = len(self._asked) == 1 and len(self._asked[0].names) == 1
        if not self._flags.is_table:
            show_whole(found, self._flags.output, as_list=not (is_one or self._flags.watch))
        elif found:
            self._table.show(found)
        else:
            say_none_found("" if self._flags.everywhere else self._flags.namespace)
