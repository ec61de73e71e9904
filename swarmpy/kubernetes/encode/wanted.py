"""Which objects are meant: by namespace, labels and fields, or by their names."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from swarmpy.errors import Ambiguous, NotFound
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import Kind
from swarmpy.kubernetes.encode.selectors import field_selector, label_selector


@dataclass(frozen=True, slots=True)
class Wanted:
    """Which objects of a kind are meant."""

    namespace: str | None
    """None is all of them."""
    labels: str = ""
    fields: str = ""

    def filter(self, kind: Kind, objects: Iterable[Object]) -> list[Object]:
        """Return those that are meant, in the order of their names. Raises InvalidInput."""
        checks: list[Callable[[Object], bool]] = []
        if kind.has_namespace and self.namespace is not None:
            checks.append(lambda one: one["metadata"]["namespace"] == self.namespace)
        if self.labels:
            fits = label_selector(self.labels)
            checks.append(lambda one: fits(one["metadata"].get("labels", {})))
        if self.fields:
            checks.append(field_selector(self.fields))
        found = [one for one in objects if all(check(one) for check in checks)]
        if kind.name == "Event":
            return found
        return sorted(found, key=lambda one: (one["metadata"].get("namespace", ""), _name(one)))


def pick(kind: Kind, objects: Sequence[Object], names: Sequence[str]) -> list[Object]:
    """Return the objects of these names, or ids.

    Raises:
        NotFound: it names each that is not there.
        Ambiguous: one name is that of several, one of no stack among them.
    """
    called = {_name(one): one for one in objects}
    called.update((one["metadata"]["uid"], one) for one in objects)
    missing = [name for name in names if name not in called]
    if missing:
        resource = f"{kind.plural}.{kind.group}".rstrip(".")
        raise NotFound("\n".join(f'{resource} "{name}" not found' for name in missing))
    for name in names:
        uids = [one["metadata"]["uid"] for one in objects if _name(one) == name]
        if len(uids) > 1:
            raise Ambiguous(
                f"{len(uids)} {kind.plural} are called {name}", remedy=" or ".join(uids)
            )
    return [called[name] for name in names]


def _name(one: Object) -> str:
    name: str = one["metadata"]["name"]
    return name
