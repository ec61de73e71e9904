"""The Traefik labels of one service, with their source positions."""

from collections.abc import Iterator, Mapping

from swarmpy.core.findings.catalogue.manifest import TRAEFIK_LABEL
from swarmpy.core.findings.finding import Kind
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.traefik.version_1 import translate_v1
from swarmpy.manifest.tree import MappingNode, Scalar, SequenceNode, SourcePosition

PREFIX = "traefik."
_TRUE = {"true", "t", "1"}
_FALSE = {"false", "f", "0"}


class UnusableLabel(Exception):
    """A label that makes a router or middleware unusable. It is reported as a warning."""

    def __init__(self, label: str, message: str, remedy: str) -> None:
        super().__init__(message)
        self.label = label
        self.message = message
        self.remedy = remedy


class Labels:
    """Tracks which labels were read. Names are lowercase, as Traefik ignores their case."""

    def __init__(self, service: Reader, labels: Mapping[str, str]) -> None:
        """Warnings are reported for `service`. Version 1 labels are translated."""
        self.service = service
        lowered = {name.lower(): value for name, value in labels.items()}
        self.values, self._originals = translate_v1(
            {name: value for name, value in lowered.items() if name.startswith(PREFIX)},
            service.path.rpartition(".")[2].lower(),
        )
        self.positions: dict[str, tuple[SourcePosition, str]] = {}
        """The source position and YAML path of each label, by its name in the file."""
        self._read: set[str] = set()
        self._warnings: set[str] = set()

    def take(self, name: str, default: str = "") -> str:
        """Return a label's value and mark it as read."""
        self._read.add(name)
        return self.values.get(name, default)

    def flag(self, name: str, *, default: bool = False) -> bool:
        """Return a boolean label. Raises UnusableLabel."""
        text = (self.take(name) or str(default)).lower()
        if text not in _TRUE | _FALSE:
            raise UnusableLabel(name, f"invalid boolean {text!r}", "use true or false")
        return text in _TRUE

    def integer(self, name: str, default: int = 0, *, low: int = 0, high: int = 2**31 - 1) -> int:
        """Return an integer label. Raises UnusableLabel."""
        text = self.take(name)
        try:
            value = int(text) if text else default
        except ValueError:
            raise UnusableLabel(name, f"invalid number {text!r}", "use an integer") from None
        if not low <= value <= high:
            raise UnusableLabel(name, f"{value} is out of range", f"use {low} to {high}")
        return value

    def texts(self, name: str) -> list[str]:
        """Return a comma-separated label as a list."""
        return [item.strip() for item in self.take(name).split(",") if item.strip()]

    def below(self, prefix: str) -> Iterator[tuple[str, str]]:
        """Yield the suffix and the full name of each label that starts with `prefix`."""
        for name in sorted(self.values):
            if name.startswith(prefix):
                yield name.removeprefix(prefix), name

    def named(self, prefix: str) -> list[str]:
        """Return the distinct name components that follow `prefix`, such as router names."""
        return list(dict.fromkeys(rest.partition(".")[0] for rest, _ in self.below(prefix)))

    def unread(self, prefix: str = "") -> list[str]:
        """Return the labels that start with `prefix` and have not been read."""
        return [name for _, name in self.below(prefix) if name not in self._read]

    def skip(self, group: str) -> None:
        """Mark a label and all labels under it as read, when one warning covers them."""
        self._read.update([group, *self.unread(f"{group}.")])

    def ignore(self, name: str, reason: str, kind: Kind = TRAEFIK_LABEL) -> None:
        """Warn that a label, or a group of labels, has no effect."""
        self.skip(name)
        self.warn(name, f"has no effect: {reason}", kind)

    def original(self, name: str) -> str:
        """Return a label's name as written in the file. For a group, return its first label."""
        if name not in self.values:
            name = next((label for _, label in self.below(f"{name}.")), name)
        return self._originals.get(name, name)

    def warn(self, name: str, message: str, kind: Kind = TRAEFIK_LABEL) -> None:
        """Report a warning once, at the position of the label."""
        name = self.original(name)
        text = "".join(c if c.isprintable() else repr(c)[1:-1] for c in f"{name} {message}")
        if text not in self._warnings:
            self._warnings.add(text)
            place, path = self.positions.get(name, (self.service.place, self.service.path))
            self.service.problems.warn(place, path, text, kind)


def read_labels(service: Reader) -> Labels:
    """Return the Traefik labels of a service. `deploy.labels` overrides `labels`."""
    values: dict[str, str] = {}
    positions: dict[str, tuple[SourcePosition, str]] = {}
    for reader in (service, service.section("deploy")):
        if reader is not None:
            values |= reader.string_map("labels")
            for name, place in _label_positions(reader):
                positions[name.lower()] = place, reader.path_of("labels")
    labels = Labels(service, values)
    labels.positions = positions
    return labels


def _label_positions(reader: Reader) -> Iterator[tuple[str, SourcePosition]]:
    value = reader.value("labels")
    if isinstance(value, MappingNode):
        yield from ((name, entry.key_position) for name, entry in value.entries.items())
    elif isinstance(value, SequenceNode):
        for item in value:
            if isinstance(item, Scalar):
                yield item.text.partition("=")[0], item.place
