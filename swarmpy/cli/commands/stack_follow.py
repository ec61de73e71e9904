"""`swarmpy stack follow`: lets a stack follow a Git repository, and shows its commits."""

import math
import posixpath
from dataclasses import dataclass
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import Annotated, Any, Literal

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import (
    DEFAULT_TIMEOUT,
    Format,
    FormatOption,
    WaitFlags,
    YesOption,
    with_flags,
)
from swarmpy.cli.flags.parse import duration_s, read_input_file, read_input_text
from swarmpy.cli.flags.stack import ProfilesOption
from swarmpy.cli.guard import Guard
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.build_progress import BuildProgress
from swarmpy.cli.output.changes import show_deployed
from swarmpy.cli.output.findings import FindingPrinter
from swarmpy.cli.output.progress import explain_interrupt, wait
from swarmpy.cli.output.render import ProgressMode
from swarmpy.cli.output.serialize import plain
from swarmpy.cli.output.table import Columns
from swarmpy.client.api.git_sources import followed_source
from swarmpy.client.deploy.commits import awaited_commit, until_decided, until_ready
from swarmpy.core.stack.git_source import (
    INTERVAL_MAX_S,
    INTERVAL_S,
    all_commits,
    approval,
    followed_ref,
    how_to_deploy,
    short_id,
    state_name,
    title,
)
from swarmpy.errors import InvalidInput, StateConflict, Unhealthy
from swarmpy.manifest.sops import read_env_text
from swarmpy.pb.control_pb2 import FollowStackResponse
from swarmpy.pb.git_pb2 import (
    COMMIT_STATE_FAILED,
    COMMIT_STATE_HELD,
    COMMIT_STATE_IN_PROGRESS,
    COMMIT_STATE_REJECTED,
    COMMIT_STATE_SUCCEEDED,
    COMMIT_STATE_SUPERSEDED,
    COMMIT_STATE_WAITING,
    GitCommit,
    GitSecrets,
    GitSource,
)

app = group_app("")

ACTION_FLAGS = ("now", "pause", "resume", "stop", "approve", "rebuild")
SPEC_FIELDS = {"branch": "branch", "tag": "tag", "path": "paths", "profile": "profiles"}
SECRET_NAMES = ("token", "username", "ssh-key", "sops-key")
UNSETTABLE = (*SPEC_FIELDS, *SECRET_NAMES)


def _option(help_text: str, *names: str, metavar: str = "FILE") -> Any:
    return typer.Option(*names, metavar=metavar, help=help_text)


def _switch(name: str, help_text: str) -> Any:
    return typer.Option(f"--{name}/--no-{name}", help=help_text, show_default=False)


@dataclass(frozen=True, slots=True)
class FollowFlags(WaitFlags):
    timeout: Annotated[
        float | None,
        typer.Option(
            parser=duration_s,
            metavar="DURATION",
            help="Maximum time to wait for the build, and then for the deployment. Both continue "
            f"after a timeout. Default: the whole build, and then {DEFAULT_TIMEOUT}.",
        ),
    ] = None  # type: ignore[assignment]  # `waiting` has the default
    branch: Annotated[
        str | None, _option("Branch to follow. Default: the repository's.", metavar="NAME")
    ] = None
    tag: Annotated[
        str | None,
        _option(
            "Follow the highest version among the tags that match, such as 'v1.*'.",
            metavar="PATTERN",
        ),
    ] = None
    paths: Annotated[
        list[str] | None,
        _option(
            "Compose file in the repository; can be repeated. Or a directory of Kubernetes "
            "manifests. Default: compose.yaml.",
            "--path",
            metavar="PATH",
        ),
    ] = None
    profiles: ProfilesOption = None
    every: Annotated[
        float | None,
        typer.Option(parser=duration_s, metavar="DURATION", help="Poll interval. Default: 1m."),
    ] = None
    pre_releases: Annotated[
        bool | None, _switch("pre-releases", "With --tag, include v1.1.0rc1. Default: on.")
    ] = None
    watch_images: Annotated[
        bool | None,
        _switch("watch-images", "With pull_policy: always, deploy a moved tag. Default: on."),
    ] = None
    build: Annotated[
        bool | None, _switch("build", "Build the services that have `build`. Default: on.")
    ] = None
    allow_build: Annotated[
        bool | None,
        _switch("allow-build", "Administrators: trust the stack's members with the build node."),
    ] = None
    token_file: Annotated[
        str | None, _option("Read an HTTP token from this file, or - for stdin.")
    ] = None
    username: Annotated[
        str | None, _option("User name for the token. Default: git.", metavar="NAME")
    ] = None
    ssh_key: Annotated[str | None, _option("Private deploy key, without a passphrase.")] = None
    host_key: Annotated[
        str | None, _option("The SSH server's keys, as ssh-keyscan prints them.")
    ] = None
    env_files: Annotated[
        list[Path] | None,
        _option(
            "Store variables that only commits can use; see also stack env set. Can be repeated.",
            "--env-file",
        ),
    ] = None
    files: Annotated[
        list[str] | None,
        _option(
            "Store a local file with the stack, and add it to each commit at PATH. "
            "PATH= removes it. Can be repeated.",
            "--file",
            metavar="PATH[=FILE]",
        ),
    ] = None
    sops_key: Annotated[str | None, _option("age key for the files that sops has encrypted.")] = (
        None
    )
    env_rm: Annotated[
        list[str] | None,
        _option("Remove a variable of --env-file. Can be repeated.", metavar="KEY"),
    ] = None
    unset: Annotated[
        list[str] | None, _option(f"Remove a setting: {', '.join(UNSETTABLE)}.", metavar="NAME")
    ] = None
    take_over: Annotated[
        bool, typer.Option("--take-over", help="Become the owner: commits get your permissions.")
    ] = False
    now: Annotated[bool, typer.Option("--now", help="Poll now, and wait for the outcome.")] = False
    approve: Annotated[
        str,
        _option(
            "Deploy the newest commit although it is held or waits for an image, "
            "or deploy it again.",
            metavar="COMMIT",
        ),
    ] = ""
    rebuild: Annotated[
        bool,
        typer.Option(
            "--rebuild", help="Build the live commit on fresh base images, and deploy it."
        ),
    ] = False
    pause: Annotated[bool, typer.Option("--pause", help="Stop polling until --resume.")] = False
    resume: Annotated[bool, typer.Option("--resume", help="Continue polling.")] = False
    stop: Annotated[
        bool,
        typer.Option(
            "--stop", help="Stop following, and delete what was stored for it. The stack stays."
        ),
    ] = False
    verbose: Annotated[
        bool, typer.Option("--verbose", help="In a terminal, print the whole output of builds.")
    ] = False
    output: FormatOption = Format.TABLE

    @property
    def waiting(self) -> WaitFlags:
        timeout_s = duration_s(DEFAULT_TIMEOUT) if self.timeout is None else self.timeout
        return WaitFlags(self.detach, self.quiet, timeout_s)


@app.command("follow")
@with_flags
def follow(
    stack: Annotated[str, typer.Argument(metavar="STACK")],
    url: Annotated[str | None, typer.Argument(metavar="[URL]")] = None,
    *,
    flags: FollowFlags,
    yes: YesOption = False,
) -> None:
    """Deploy each new commit of a Git repository.

    With URL, it deploys the current commit and waits for the services to converge. Each
    flag changes only its own setting. Without either, it shows the latest commits.
    """
    chosen = [name for name in ACTION_FLAGS if getattr(flags, name)]
    if len(chosen) > 1 and chosen != ["approve", "rebuild"]:
        raise InvalidInput(f"--{chosen[0]} and --{chosen[1]} conflict", remedy="give only one")
    for name in (name for name in flags.unset or () if name not in UNSETTABLE):
        remedy = f"name one of {', '.join(UNSETTABLE)}, or use --env-rm KEY or --file PATH="
        raise InvalidInput(f"--unset: unknown setting {name!r}", remedy=remedy)
    secrets, settings = _secrets(flags), _settings(flags)
    has_others = flags.take_over or flags.env_rm or flags.allow_build is not None
    with SyncClient.connect() as client:
        if url is None and not (chosen or settings or secrets or has_others):
            source = client.run(followed_source(client.client, stack))
            if flags.output is Format.TABLE:
                show_source(source, truncate=False)
            else:
                render.inspect(source, flags.output)
            return
        change = partial(
            client.follow_stack,
            stack,
            url,
            secrets,
            action=_action(flags, has_url=bool(url)),
            approve=flags.approve,
            allow_build=flags.allow_build,
            take_over=flags.take_over,
            unset_variables=flags.env_rm or (),
            **settings,
        )
        response = Guard(stack, yes=yes).run(change)
        render.echo(
            f"{stack} no longer follows a repository; its services keep running"
            if flags.stop
            else _heading(response.source)
        )
        if not (flags.pause or flags.stop) and (
            chosen or not response.source.paused or response.HasField("deployment")
        ):
            printer = _WaitPrinter(render.progress_mode(quiet=flags.quiet, verbose=flags.verbose))
            with printer.build:
                response = _until_ready(client, response, flags, printer)
            _report(client, response, flags.waiting)


def _action(
    flags: FollowFlags, *, has_url: bool
) -> Literal["check", "deploy", "pause", "resume", "stop", "rebuild"]:
    if flags.rebuild:
        return "rebuild"
    if flags.pause:
        return "pause"
    if flags.stop:
        return "stop"
    if flags.resume:
        return "resume"
    return "deploy" if has_url else "check"


def _settings(flags: FollowFlags) -> dict[str, Any]:
    """Return the arguments of `follow_stack` for the settings that the flags change."""
    given: dict[str, Any] = {"watch_images": flags.watch_images, "build": flags.build}
    for name, field in SPEC_FIELDS.items():
        empty = "" if name in {"branch", "tag"} else ()
        given[field] = getattr(flags, field) or (empty if name in (flags.unset or ()) else None)
    if flags.branch is not None or flags.tag is not None:
        given |= {"branch": flags.branch or "", "tag": flags.tag or ""}
    if flags.pre_releases is not None:
        given["skip_pre_releases"] = not flags.pre_releases
    if flags.every is not None:
        given["interval_s"] = max(1, round(min(flags.every, 1000 * INTERVAL_MAX_S)))
    return {name: value for name, value in given.items() if value is not None}


def _secrets(flags: FollowFlags) -> GitSecrets | None:
    secrets = GitSecrets(username=flags.username)
    for name in {*SECRET_NAMES}.intersection(flags.unset or ()):
        setattr(secrets, name.replace("-", "_"), "")
    files = {
        "token": flags.token_file,
        "ssh_key": flags.ssh_key,
        "host_keys": flags.host_key,
        "sops_key": flags.sops_key,
    }
    for field, file in files.items():
        if file is not None:
            setattr(secrets, field, read_input_text(file).strip())
    if flags.env_files:
        text = "\n".join(map(read_env_text, flags.env_files))
        try:
            secrets.variables = text
        except ValueError:
            raise InvalidInput("an --env-file is not UTF-8", remedy="save it as UTF-8") from None
    for item in flags.files or ():
        path, has_file, file = item.partition("=")
        data = read_input_file(file if has_file else path) if file or not has_file else b""
        if not data and (file or not has_file):
            raise InvalidInput(f"{file or path} is empty", remedy=f"to remove it: --file {path}=")
        secrets.files[posixpath.normpath(path)] = data
    return secrets if secrets.ListFields() else None


class _WaitPrinter:
    """Prints why a commit waits, and each line of its build's log once."""

    def __init__(self, mode: ProgressMode) -> None:
        self._mode = mode
        self.build = BuildProgress(mode)
        self._status = ""
        self.printed_chars = 0

    def show(self, commit: GitCommit) -> None:
        status = f"{title(commit)} is waiting: {commit.message}; {commit.remedy}"
        if status != self._status:
            render.note(status)
            self._status = status
            self.printed_chars = 0
        if self._mode is not ProgressMode.NONE:
            self.show_log(commit)

    def show_log(self, commit: GitCommit) -> None:
        if not commit.build_log:
            return
        start = commit.build_log_offset
        end = start + len(commit.build_log)
        if end < self.printed_chars:  # the build has started again
            self.printed_chars = 0
        if start > self.printed_chars:
            self._show_line("...")
        for line in commit.build_log[max(0, self.printed_chars - start) :].splitlines():
            self._show_line(line)
        self.printed_chars = end

    def _show_line(self, line: str) -> None:
        if self._mode is ProgressMode.LINE:
            self.build.write("", line.encode())
        else:
            render.note(f"  {line.expandtabs()}")


def _until_ready(
    client: SyncClient, response: FollowStackResponse, flags: FollowFlags, printer: _WaitPrinter
) -> FollowStackResponse:
    """Wait while the commit does, unless --detach is set. Raises if it is rejected."""
    if not flags.detach:
        timeout_s = flags.waiting.timeout
        build_timeout_s = math.inf if flags.timeout is None else flags.timeout
        undo = f"swarmpy stack follow {response.source.name} --pause"
        with explain_interrupt("deployment", undo):
            response = client.run(
                until_ready(client.client, response, timeout_s, printer.show, build_timeout_s)
            )
    commit = awaited_commit(response)
    if commit.state == COMMIT_STATE_WAITING:
        printer.show(commit)
    elif commit.state == COMMIT_STATE_REJECTED:
        if printer.printed_chars:
            printer.show_log(commit)
            printer.build.end("", has_failed=True)
        else:
            _show_build_log(commit)
        raise InvalidInput(
            f"{title(commit)} was not deployed: {commit.message}", remedy=commit.remedy
        )
    return response


def _report(client: SyncClient, response: FollowStackResponse, flags: WaitFlags) -> None:
    """Print what became of the commit, wait for its outcome, and raise if that is bad."""
    commit = awaited_commit(response)
    FindingPrinter().show(response.findings or commit.findings)
    if commit.state == COMMIT_STATE_HELD:
        for line in commit.plan:
            render.echo(line)
        command = how_to_deploy(response.source.name, commit)
        raise StateConflict(
            f"{title(commit)} needs an approval: {'; '.join(commit.risks)}",
            remedy=f"correct it, or deploy it as it is: {command}",
        )
    deployment = response.deployment
    if response.HasField("deployment"):
        render.echo(f"deploying {title(commit)}")
        show_deployed(deployment.changes)
    elif commit.unchanged:
        render.echo(f"{title(commit)} does not change the stack, so it deploys nothing")
        if commit.state == COMMIT_STATE_SUPERSEDED and response.source.drift:
            render.warn(_drift(response.source))
            return
    if not flags.detach:
        can_roll_back = commit.revision > 1
        undo = (
            f"swarmpy stack rollback {response.source.name}"
            if can_roll_back
            else "revert the commit"
        )
        if deployment.services:
            wait(client, deployment, flags, "deployment", undo)
        with explain_interrupt("deployment", undo):
            _await_outcome(client, response, flags.timeout)


def _await_outcome(client: SyncClient, response: FollowStackResponse, timeout_s: float) -> None:
    source, commit = client.run(until_decided(client.client, response, timeout_s))
    if commit.state == COMMIT_STATE_IN_PROGRESS:
        command = f"swarmpy stack start {source.name}"
        render.echo(
            f"{title(commit)} is deployed, but services are stopped; to start them: {command}"
        )
        return
    outcome = ": ".join(filter(None, (title(commit), state_name(commit), commit.message)))
    if commit.state != COMMIT_STATE_SUCCEEDED:
        error = Unhealthy if commit.state == COMMIT_STATE_FAILED else StateConflict
        command = how_to_deploy(source.name, commit) if commit.is_rebuild else approval(source)
        remedy = f"see swarmpy stack ps {source.name}; to deploy it again: {command}"
        raise error(outcome, remedy=remedy)
    render.echo(outcome)
    if source.drift:
        render.warn(_drift(source))


def _heading(source: GitSource) -> str:
    spec = source.spec
    when = "paused" if source.paused else f"every {spec.interval_s or INTERVAL_S} s"
    what = f"{', '.join(spec.paths)} on " if spec.paths else ""
    what += f"{followed_ref(spec)} of {spec.url}"
    return f"{source.name} follows {what} as {source.owner.name} ({when})"


def _drift(source: GitSource) -> str:
    return f"{source.name} differs from Git: {source.drift}; to return to Git: {approval(source)}"


def _subject(commit: GitCommit) -> str:
    if commit.is_rebuild:
        return f"{commit.subject}; rebuild"
    return "; new image ".join([commit.subject, *commit.moved_images])


_COLUMNS: Columns[GitCommit] = {
    "COMMIT": short_id,
    "SUBJECT": _subject,
    "AGE": lambda row: time.age(row.seen_at_ms),
    "REVISION": lambda row: str(row.revision or ""),
    "OUTCOME": lambda row: state_name(row) + " (no change)" * row.unchanged,
    "MESSAGE": lambda row: "; ".join(row.message.splitlines() or row.risks),
}


def _show_build_log(commit: GitCommit) -> None:
    if commit.build_log:
        for line in (f"build log of {title(commit)}:", *commit.build_log.splitlines()):
            render.echo(line)


def show_source(source: GitSource, *, truncate: bool) -> None:
    """Print what a stack follows, its latest commits, and what needs attention."""
    render.echo(_heading(source))
    if names := [*source.stored_variables, *source.stored_files]:
        render.echo(f"stored variables and files: {', '.join(names)}")
    commits = all_commits(source)
    render.show(commits, _COLUMNS, Format.TABLE, plain, truncate=truncate)
    for findings, group in groupby(commits, lambda commit: list(commit.findings)):
        if findings:
            render.note(f"findings of commit {', '.join(map(short_id, group))}:")
            FindingPrinter().show(findings)
    for commit in (*source.commits[-1:], source.rebuild):
        _show_build_log(commit)
    for commit in (one for one in commits if one.state == COMMIT_STATE_HELD):
        for line in (*commit.plan, f"to deploy this plan: {how_to_deploy(source.name, commit)}"):
            render.echo(line)
    if source.drift:
        render.echo(_drift(source))
    if source.error:
        render.warn(f"the last poll failed: {source.error}; {source.remedy}")
