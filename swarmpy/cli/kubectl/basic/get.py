"""`kubectl get`: list objects and optionally watch them for changes."""

import gc
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.kubectl.flags import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
    print_none_found,
)
from swarmpy.cli.kubectl.objects import (
    Target,
    parse_targets,
    required_permissions,
    required_tables,
    select_objects,
)
from swarmpy.cli.kubectl.output import (
    OutputFlags,
    TablePrinter,
    TypedObject,
    print_objects,
    sort_objects,
)
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output import time
from swarmpy.client.watch.cache import ObjectCache
from swarmpy.errors import NotFound
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.update.resource import stored_filter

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
    def selection(self) -> Selection:
        namespace = None if self.everywhere else self.namespace
        return Selection(namespace, self.selector, self.field_selector)


@app.command(cls=Verb)
@with_flags
def get(targets: TargetsArgument, flags: GetFlags) -> None:
    """Display one or more resources: nodes, pods, deployments, services, jobs, events, all, ..."""
    parsed_targets = parse_targets(targets)
    printer = _Printer(parsed_targets, flags)
    cache = ObjectCache()
    with SyncClient.connect() as client:
        reads = required_permissions(parsed_targets, flags.selection)
        stored = stored_filter(target.kind for target in parsed_targets)
        if flags.watch:
            reads += required_permissions(parsed_targets, flags.selection, "watch")
        for changes in client.watch(
            required_tables(parsed_targets), reads=reads, kubernetes=stored
        ):
            cache.take(changes)
            with _gc_disabled():
                printer.show(cache)
            if not flags.watch:
                return


@contextmanager
def _gc_disabled() -> Iterator[None]:
    """Disable the cyclic GC while building many objects that all stay alive."""
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


class _Printer:
    """Prints all objects once, then only those that changed."""

    def __init__(self, targets: Sequence[Target], flags: GetFlags) -> None:
        self._targets = targets
        self._flags = flags
        self._table = TablePrinter(
            flags,
            with_namespace=flags.everywhere,
            with_kind=len({target.kind.name for target in targets}) > 1,
            now_s=lambda: time.now_ms() / 1000,
        )
        self._printed: dict[str, Any] | None = None
        """UID -> the last printed form of the object. None before the first listing."""

    def show(self, cache: ObjectCache) -> None:
        try:
            found = sort_objects(
                select_objects(cache, self._targets, self._flags.selection), self._flags
            )
        except NotFound:
            if self._flags.ignore_not_found or self._printed is not None:
                return
            raise
        if not self._flags.watch:
            self._print(found)
            return
        current = {obj["metadata"]["uid"]: self._printed_form(kind, obj) for kind, obj in found}
        before = self._printed or {}
        changed = [
            entry
            for entry in found
            if before.get(uid := entry[1]["metadata"]["uid"]) != current[uid]
        ]
        if changed or self._printed is None:
            self._print(changed)
        self._printed = current

    def _printed_form(self, kind: Any, obj: Any) -> Any:
        return self._table.cells(kind, obj) if self._flags.is_table else obj

    def _print(self, found: Sequence[TypedObject]) -> None:
        is_single = len(self._targets) == 1 and len(self._targets[0].names) == 1
        if not self._flags.is_table:
            print_objects(found, self._flags.output, as_list=not (is_single or self._flags.watch))
        elif found:
            self._table.show(found)
        else:
            print_none_found("" if self._flags.everywhere else self._flags.namespace)
