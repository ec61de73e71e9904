"""What a manager needs to deploy from a repository. `swarmpy.gitops` implements it."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import IO, Any, Protocol

from swarmpy.core.container.images import ImageBuild
from swarmpy.errors import WrongState
from swarmpy.pb.control_pb2 import DeployStackResponse
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.git_pb2 import GitCommit, GitSource
from swarmpy.pb.specs_pb2 import StackSpec


class ControlCalls(Protocol):
    """The control API in this process, with the permissions of a source's owner."""

    async def call(self, name: str, request: Any) -> Any: ...

    async def first_response(self, name: str, request: Any) -> Any:
        """Return the first response of a streaming call."""


@dataclass(frozen=True, eq=False, repr=False)
class BuildInputs:
    """The builds of a commit that have no image yet. Each is named REPOSITORY:HASH_OF_INPUTS."""

    spec: StackSpec
    builds: Sequence[ImageBuild]
    dockerfiles: dict[str, str]
    archive: IO[bytes]
    """A tar file with the files that they read."""
    private_values: Collection[str]
    """What their log must not show."""


class LoadedCommit(Protocol):
    @property
    def findings(self) -> Sequence[Finding]:
        """Those of its files."""

    @property
    def silence(self) -> Sequence[str]: ...

    @property
    def unbuilt(self) -> BuildInputs | None:
        """If set, it can only be planned, and must be loaded again after the build."""

    def service_hash(self, name: str) -> bytes | None:
        """Return a hash of a service with the files that it uses; None if the commit lacks it."""

    async def missing_images(self) -> Mapping[str, str]:
        """Return the error for each new image that its registry does not have."""

    async def deploy(self, *, dry_run: bool) -> DeployStackResponse:
        """Deploy it in one write, without waiting. Raises as `Client.deploy`."""


class GitBackend(Protocol):
    """`managers` is None if the owner is a cluster administrator. Otherwise it has the managers'
    addresses, and the repository must be neither on one of them nor local to this host.

    Async methods raise WrongState if the repository cannot be read, and PermissionDenied if it may
    not be.
    """

    def variable_names(self, text: str, /) -> list[str]: ...

    def unexpanded_values(self, text: str, /) -> dict[str, str]: ...

    def merge_variables(self, old: str, new: str, removed: Collection[str], /) -> str: ...

    async def head(self, source: GitSource, managers: Collection[str] | None) -> GitCommit:
        """Return the id and the ref of the commit to deploy, and any risks of choosing it."""

    async def earlier(self, source: GitSource, managers: Collection[str] | None) -> list[GitCommit]:
        """Return the commits between the source's newest and its deployed one, newest first."""

    async def load(
        self,
        source: GitSource,
        commit: GitCommit,
        managers: Collection[str] | None,
        calls: ControlCalls,
        built: Mapping[str, str] | None = None,
    ) -> LoadedCommit:
        """Fetch and load a commit, or raise InvalidInput.

        Sets its subject, author and content hash, and the keys of its `images`. `built` has the
        names of the stack's images by the hash of their inputs.
        """


def no_git_backend() -> GitBackend:
    raise WrongState("this manager was started without Git support")
