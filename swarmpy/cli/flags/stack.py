"""Arguments and flags of the stack commands, and loading of their Compose files."""

import os
import re
import shlex
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.default_file import default_file, is_in_parent, refuse_unusable_file
from swarmpy.cli.flags.base import (
    AcceptOption,
    AllowEmptySecretsOption,
    ShowValuesOption,
    WaitFlags,
    YesOption,
)
from swarmpy.cli.flags.resolve_image import ResolveImageOption
from swarmpy.cli.output import render
from swarmpy.cli.output.findings import FindingPrinter
from swarmpy.client.deploy.checkout import files_of_compose, unread_files
from swarmpy.client.deploy.stored_inputs import labels_in_swarm
from swarmpy.core.findings.catalogue.origin import OVERRIDE_NOT_READ
from swarmpy.core.findings.finding import demoted
from swarmpy.errors import InvalidInput, SwarmPyError
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_NOTE, Finding
from swarmpy.pb.objects_pb2 import StackRevision

if TYPE_CHECKING:
    from swarmpy.manifest.load import LoadedStack

_BUILD_KEY = re.compile(rb"""^[^#\n]*?\bbuild["']?\s*:""", re.MULTILINE)
PEEK_BYTES = 1 << 20
_NO_FILE = "no Compose file was given"

NameArgument = Annotated[
    str | None,
    typer.Argument(metavar="[STACK]", help="Default: the project in the current directory."),
]
FilesOption = Annotated[
    list[Path] | None,
    typer.Option(
        "--compose-file",
        "-c",
        metavar="FILE",
        help="Path to a Compose file, or - for stdin. Can be repeated; later files "
        "override earlier ones. Default: compose.yaml in this directory or the nearest parent.",
    ),
]
ProfilesOption = Annotated[
    list[str] | None,
    typer.Option(
        "--profile",
        metavar="NAME",
        help="Enable the services of a profile; '*' enables all. Can be repeated.",
    ),
]
EnvFilesOption = Annotated[
    list[Path] | None,
    typer.Option(
        "--env-file",
        metavar="FILE",
        help="Read the Compose file's variables from this file, not from .env. Can be repeated.",
    ),
]
VerboseOption = Annotated[
    bool,
    typer.Option("--verbose", help="Print each note in full, including those that need no action."),
]
VerboseBuildOption = Annotated[
    bool,
    typer.Option(
        "--verbose",
        help="Print the whole output of builds, and each note in full, including those that need "
        "no action.",
    ),
]
FailOnOption = Annotated[
    str | None,
    typer.Option(
        metavar="risk|warning|none",
        help="With warning, also refuse warnings. Any value replaces the codes of "
        "x-swarmpy.fail_on. Risks are always refused.",
    ),
]
ReasonOption = Annotated[
    str,
    typer.Option(help="Reason to record in the history of the stack and of each changed service."),
]
TakeOverOption = Annotated[
    bool,
    typer.Option(
        "--take-over",
        help="Do not wait for a migration of an earlier deployment that is still running.",
    ),
]
ServiceOption = Annotated[
    list[str] | None,
    typer.Option(
        "--service",
        metavar="NAME",
        help="Change only this service and what it mounts, and remove nothing. Can be repeated.",
    ),
]
IgnoreStoredOption = Annotated[
    bool,
    typer.Option("--ignore-stored", help="Do not use the stack's stored variables and files."),
]
NoBuildOption = Annotated[
    bool, typer.Option("--no-build", help="Do not build images; use the existing ones.")
]


@dataclass(frozen=True, slots=True)
class DeployFlags(WaitFlags):
    """Flags of `stack deploy`."""

    services: ServiceOption = None
    reason: ReasonOption = ""
    fail_on: FailOnOption = None
    accept: AcceptOption = None
    yes: YesOption = False
    check_index: Annotated[
        int,
        typer.Option(
            metavar="N",
            help="Fail unless the stack's index still equals N, as printed by swarmpy stack plan.",
        ),
    ] = 0
    dry_run: Annotated[
        bool,
        typer.Option("--dry-run", help="Show the plan without deploying, like swarmpy stack plan."),
    ] = False
    resolve_image: ResolveImageOption = None
    prune: Annotated[bool, typer.Option("--prune/--no-prune", hidden=True)] = True
    """Objects missing from the manifest are always removed; false refuses to remove workloads."""
    with_registry_auth: Annotated[bool, typer.Option("--with-registry-auth", hidden=True)] = False
    """Accepted for Docker compatibility: nodes use the logins from `swarmpy registry login`."""
    remove_now: Annotated[
        bool,
        typer.Option(
            "--remove-now",
            help="Remove the services, ports and routes that the file lacks at once, and not "
            "when the deployment has succeeded.",
        ),
    ] = False
    no_rollback: Annotated[
        bool,
        typer.Option("--no-rollback", help="If a service fails, keep the others' new versions."),
    ] = False
    no_backup: Annotated[
        bool, typer.Option("--no-backup", help="Do not make a restore point before an upgrade.")
    ] = False
    take_over: TakeOverOption = False
    no_build: NoBuildOption = False
    ignore_stored: IgnoreStoredOption = False
    verbose: VerboseBuildOption = False
    env_files: EnvFilesOption = None
    allow_empty_secrets: AllowEmptySecretsOption = False
    show_values: ShowValuesOption = False


@dataclass(frozen=True, slots=True)
class PlanFlags:
    """Flags of `stack plan` and `stack diff`."""

    services: ServiceOption = None
    accept: AcceptOption = None
    resolve_image: ResolveImageOption = None
    no_build: NoBuildOption = False
    ignore_stored: IgnoreStoredOption = False
    verbose: VerboseBuildOption = False
    env_files: EnvFilesOption = None
    allow_empty_secrets: AllowEmptySecretsOption = False
    show_values: ShowValuesOption = False

    def as_dry_run(self) -> DeployFlags:
        return DeployFlags(dry_run=True, **asdict(self))


def _labels_of_services() -> list[dict[str, str]]:
    """Return the merged service and container labels in the swarm; [] if it is unreachable."""
    with suppress(SwarmPyError), SyncClient.connect() as client:
        return client.run(labels_in_swarm(client.client))
    return []


def _split_paths(given: Path) -> list[Path]:
    """Split Docker's `-c a.yaml,b.yaml`, unless a file has that name."""
    if os.path.lexists(given):
        return [given]
    return [Path(part) for part in str(given).split(",")]


def load_compose_files(
    files: list[Path] | None,
    name: str | None,
    profiles: list[str] | None,
    env_files: list[Path] | None = None,
    *,
    stored: Callable[[str], Mapping[str, str | None]] | None = None,
) -> LoadedStack:
    """Load the Compose files. Pass the result to `show_file_warnings`."""
    from swarmpy.manifest.load import load_stack  # noqa: PLC0415

    loaded = load_stack(
        _given_paths(files) or _default_paths(name),
        name=name,
        environment=os.environ,
        profiles=profiles or [],
        elsewhere=_labels_of_services,
        env_files=env_files or (),
        stored=stored,
    )
    if not name:
        render.note(f"stack: {loaded.spec.name}")
    return loaded


def show_file_warnings(loaded: LoadedStack, printer: FindingPrinter) -> None:
    """Print the warnings about the Compose files. The notes are left to the caller."""
    printer.flush()  # the notes that are waiting may be their cause
    printer.silence = loaded.spec.silence
    printer.show(
        x for x in loaded.findings if printer.verbose or x.severity > FINDING_SEVERITY_NOTE
    )


def has_project() -> bool:
    return bool(default_file() or os.environ.get("COMPOSE_PROJECT_NAME"))


def project_name() -> str:
    """Return the name of the current directory's project, or "". Raises InvalidManifest."""
    from swarmpy.manifest.load import NAME_VARIABLE, stack_name  # noqa: PLC0415

    paths = default_file()
    return stack_name(paths, os.environ) if paths else os.environ.get(NAME_VARIABLE, "")


def stack_or_project(name: str | None) -> str:
    """Return the given name, or else print and return that of the current directory's project."""
    if name:
        return name
    if not (name := project_name()):
        message = "no stack was named, and this directory has no Compose file"
        remedy = "name a stack; swarmpy stack ls lists them"
        refuse_unusable_file(message, remedy)
        raise InvalidInput(message, remedy=remedy)
    paths = default_file()
    if paths and is_in_parent(paths[0]):
        render.note(f"file: {paths[0]}")
    render.note(f"stack: {name}")
    return name


def may_have_builds(files: list[Path] | None) -> bool:
    """Guess from the text of the Compose files whether a service has a build section."""
    for path in compose_paths(files):
        with suppress(OSError):
            if path.is_file():  # a pipe can be read only once
                with path.open("rb") as file:
                    if _BUILD_KEY.search(file.read(PEEK_BYTES)):
                        return True
    return False


def compose_paths(files: list[Path] | None) -> list[Path]:
    """Return the paths of the Compose files, without checking them."""
    return _given_paths(files) or default_file()


def _given_paths(files: list[Path] | None) -> list[Path]:
    return [path for given in files or () for path in _split_paths(given)]


def _default_paths(name: str | None) -> list[Path]:
    """Return the default file.

    Raises:
        InvalidInput: the file is in a parent directory, and is unusable or not that of `name`.
    """
    paths = default_file()
    if not paths:
        refuse_unusable_file(_NO_FILE, remedy="-c FILE")
    elif is_in_parent(paths[0]):
        _refuse_other_stack(paths, name)
        render.note(f"file: {paths[0]}")
    return paths


def _refuse_other_stack(paths: list[Path], name: str | None) -> None:
    from swarmpy.manifest.load import stack_name  # noqa: PLC0415

    if name and name != (project := stack_name(paths, os.environ)):
        raise InvalidInput(
            f"{_NO_FILE}; {paths[0]} is not used, because its project is {project!r}, not {name!r}",
            remedy="-c FILE",
        )


def unread_file_findings(loaded: LoadedStack, running: StackRevision | None) -> list[Finding]:
    """For a command without -c, name the other files that Docker Compose would read.

    They are a risk, unless the `running` revision was already deployed without them.
    """
    unread, first = unread_files(loaded.compose_files), loaded.compose_files[0]
    own = shlex.join(["-c", str(first)])
    whole = shlex.join(word for path in files_of_compose(first) for word in ("-c", str(path)))
    remedy = f"pass {whole} to read it, or {own} to leave it out"
    known = {PurePosixPath(name).name for name in running.origin.unread_files} if running else ()
    return [
        demoted(OVERRIDE_NOT_READ(str(path), remedy_text=remedy), unless=path.name not in known)
        for path in unread
    ]
