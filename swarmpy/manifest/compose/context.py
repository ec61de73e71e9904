"""State and helpers shared by the readers of a Compose project."""

import os
import posixpath
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from swarmpy.core.container.images import ImageBuild
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.checkout import CHECKOUT
from swarmpy.manifest.compose.local_inputs.uses import LocalUses, Purpose
from swarmpy.manifest.compose.project_files import WrittenBind
from swarmpy.manifest.compose.sources import NO_FILES, NO_FILES_REMEDY, Scope
from swarmpy.manifest.compose.stored_variables import StoredVariables
from swarmpy.manifest.limits import ExpansionBudget
from swarmpy.manifest.node_paths import node_path
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.text_file import system_path
from swarmpy.manifest.traefik.routers import DeployedLabels
from swarmpy.manifest.tree import MappingNode, SourcePosition, Value


def read_external(section: Reader) -> tuple[bool, str]:
    """Return whether an object is external, and its explicit name, if any.

    `external: {name: x}` is the legacy form of `external: true` with `name: x`.
    """
    name = section.text("name")
    if not isinstance(section.value("external"), MappingNode):
        return section.boolean("external"), name
    inner = section.section("external")
    assert inner is not None, "it is a mapping"
    legacy_name = inner.text("name")
    inner.done()
    return True, name or legacy_name


@dataclass(frozen=True, slots=True)
class Context:
    stack: str
    scopes: Mapping[str, Scope]
    """File name -> its base directory and variables."""
    budget: ExpansionBudget
    profiles: frozenset[str]
    """The active profiles; "*" activates all."""
    problems: Problems
    elsewhere: DeployedLabels = tuple
    builds: list[ImageBuild] = field(default_factory=list)
    """Images to build before the stack is deployed."""
    workload_builds: dict[str, range] = field(default_factory=dict)
    """Service or job -> the indexes in `builds` of those of its containers."""
    build_bases: dict[int, tuple[Reader, Mapping[str, str]]] = field(default_factory=dict)
    """Index in `builds` -> its section, and its contexts that name services, until linked."""
    build_sections: dict[tuple[str, str], Value] = field(default_factory=dict)
    """(service, image) -> the value of its `build`."""
    binds: list[WrittenBind] = field(default_factory=list)
    inline_secrets: list[str] = field(default_factory=list)
    """Secrets whose content is written in the Compose file."""
    deployed: Mapping[str, Collection[str]] | None = None
    """Set if the project is a single text that must not use this host's files or environment:
    "configs" and "secrets" -> the names that the deployed stack has."""
    kept: list[tuple[str, str]] = field(default_factory=list)
    """("config" or "secret", name) of each file that keeps its deployed content."""
    allowed_contexts: list[str] = field(default_factory=list)
    """The value of `x-swarmpy.context`."""
    service_names: set[str] = field(default_factory=set)
    """The keys of `services`, including those whose profiles are not active."""
    kept_images: set[str] = field(default_factory=set)
    """As in `LoadedStack`."""
    pausing: set[str] = field(default_factory=set)
    """The services with an explicit `failure_action: pause`."""
    paths: set[Path] = field(default_factory=set)
    """The files and directories that the project refers to."""
    env_texts: dict[Path, str] = field(default_factory=dict)
    """The env files that were read, so that one that many services use is decrypted once."""
    env_file_values: dict[str, tuple[Path, dict[str, str]]] = field(default_factory=dict)
    """Each path in an `env_file` as it is written -> the file, and the variables that it sets."""
    stored: StoredVariables = field(default_factory=StoredVariables)
    secret_variables: Collection[str] = ()
    """The variables from which secrets get their content."""
    local_uses: LocalUses = field(default_factory=LocalUses)
    profiles_chosen_by: frozenset[str] = frozenset()
    """The traced variables on which `profiles` depend."""

    @property
    def is_text_only(self) -> bool:
        return self.deployed is not None

    def refuses_files(self, place: SourcePosition, path: str) -> bool:
        """Record an error and return True if the project may not use this host's files."""
        if self.is_text_only:
            self.problems.add(place, path, NO_FILES, remedy=NO_FILES_REMEDY)
        return self.is_text_only

    def is_active(self, profiles: Collection[str]) -> bool:
        """Return whether a service with these profiles is a part of the stack."""
        return not profiles or not self.profiles.isdisjoint((*profiles, "*"))

    def how_to_activate(self, profiles: Iterable[str]) -> str:
        """Return the remedy for a service whose profiles are not active."""
        name = max(profiles, key=bool) or '""'
        if self.is_text_only:
            return f"add {name} to COMPOSE_PROFILES under Variables"
        return f"add --profile {name}"

    def stored_name(self, name: str) -> str:
        """Return the swarm-wide name of the stack's object `name`."""
        return f"{self.stack}_{name}"

    def variables(self, place: SourcePosition) -> Mapping[str, str]:
        """Return the variables of the file that contains `place`."""
        return self.scopes[place.file].variables

    def variable(
        self, name: str, place: SourcePosition, purpose: Purpose = Purpose.CONTENT
    ) -> str | None:
        """Return the value of the variable whose name is written at `place`, if it is set."""
        value = self.variables(place).get(name)
        if value is not None:
            self.local_uses.add_variable(name, value, place, purpose)
        return value

    def path(self, text: str, place: SourcePosition, purpose: Purpose = Purpose.CONTENT) -> Path:
        """Resolve the path of a file that is read on this machine. Raises as `resolve`.

        `place` must be that of the scalar with the text, and not that of a list or mapping.
        """
        path = self.resolve(text, place)
        self.local_uses.add_file(path, place, purpose)
        return path

    def resolve(self, text: str, place: SourcePosition) -> Path:
        """Resolve a path written at `place`. It may be on another node, so it need not exist.

        Raises:
            InvalidManifest: the project is a single text. Check `is_text_only` first to go on.
        """
        if self.is_text_only:
            raise InvalidManifest(f"{place} {NO_FILES}", remedy=NO_FILES_REMEDY)
        if text.startswith("~") and CHECKOUT.get():
            path = Path("/", system_path(text))  # outside the checkout, so it is refused
        elif text.startswith("~"):
            path = Path.home() / system_path(text[1:].lstrip(f"/{os.sep}"))
        else:
            path = self.scopes[place.file].directory.absolute() / system_path(text)
        self.paths.add(path)
        return Path(os.path.normpath(path))

    def mount_source(self, text: str, place: SourcePosition, key: str) -> str:
        """Return the absolute path that a bind source stands for."""
        if text.startswith("/"):
            return posixpath.normpath(text)
        path = self.resolve(text, place)
        if checkout := CHECKOUT.get():
            if refusal := checkout.refusal(path):
                remedy = "use a path in the repository, an absolute path on the nodes, or a volume"
                self.problems.add(place, key, f"source {text!r} {refusal}", remedy=remedy)
            else:
                path = checkout.nominal_root / checkout.relative(path)
        return node_path(path)
