"""Applies a request to the settings of a source, and decides who may change which."""

from copy import deepcopy

from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.findings.catalogue.git import BUILDS_ALLOWED, OWNER_CHANGED
from swarmpy.core.stack.git_source import CREDENTIALS, FORMAT, how_to_deploy, parse_url, validate
from swarmpy.errors import InvalidInput, PermissionDenied
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.git.owner import OwnerCalls, calling_user
from swarmpy.manager.queries.stack_variables import readable_values
from swarmpy.pb.control_pb2 import FOLLOW_ACTION_STOP, FollowStackRequest
from swarmpy.pb.git_pb2 import COMMIT_STATE_REJECTED, GitCommit, GitSource, GitSourceSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def has_settings(request: FollowStackRequest) -> bool:
    return any(x.name not in {"stack", "action", "approve"} for x, _ in request.ListFields())


def with_settings(ctx: ManagerContext, stored: GitSource, request: FollowStackRequest) -> GitSource:
    """Return a changed copy of the source. Raises InvalidInput or PermissionDenied."""
    source, view = deepcopy(stored), ctx.store.view
    if not stored.version:
        source = GitSource(id=ctx.ids.new_id(), format=FORMAT, name=request.stack)
        source.spec.watch_images = source.spec.build = True
    if request.HasField("allow_build"):
        if not caller_may(view, EVERYTHING):
            raise PermissionDenied("only a cluster administrator may allow or forbid builds")
        source.build_allowed = request.allow_build
    if request.HasField("spec"):
        _merge_spec(source, request)
    if stored.version and OwnerCalls(ctx, stored).exceeds_caller():
        require_no_escalation(view, stored, source, request)
    elif request.approve and any(x.startswith(request.approve) for x in stored.rejected_ids):
        del source.rejected_ids[:]
    if (request.take_over or not stored.version) and (owner := calling_user()) != stored.owner:
        source.owner.CopyFrom(owner)
        latest = {one.id: one for one in stored.commits}
        ran = {one.content_hash for one in stored.commits if one.deployed_at_ms} - {b""}
        rejected = (
            x.id
            for x in latest.values()
            if x.state == COMMIT_STATE_REJECTED and x.content_hash not in ran
        )
        source.rejected_ids[:] = sorted({*stored.rejected_ids, *rejected})
    _merge_secrets(ctx, stored, source, request)
    return source


def _merge_spec(source: GitSource, request: FollowStackRequest) -> None:
    """Change only the settings that the request names. A branch and a tag replace each other."""
    given = {field.name: value for field, value in request.spec.ListFields()}
    names = set(request.spec_fields or given)
    if unknown := sorted(names.difference(GitSourceSpec.DESCRIPTOR.fields_by_name)):
        raise InvalidInput(f"unknown setting {unknown[0]!r}", remedy="upgrade the managers")
    given = {name: value for name, value in given.items() if name in names}
    if given.keys() & {"branch", "tag"}:
        names |= {"branch", "tag"}
    kept = {x.name: value for x, value in source.spec.ListFields() if x.name not in names}
    source.spec.CopyFrom(GitSourceSpec(**kept, **given))


def _merge_secrets(
    ctx: ManagerContext, stored: GitSource, source: GitSource, request: FollowStackRequest
) -> None:
    any_path = caller_may(ctx.store.view, EVERYTHING)
    if stored.version and not _shares_credentials(stored, source, any_path=any_path):
        _drop_credentials(source, request)
    source.secrets.MergeFrom(request.secrets)
    for path in [path for path, data in source.secrets.files.items() if not data]:
        del source.secrets.files[path]
    validate(source.spec, source.secrets)  # before a text of any size is parsed
    if names := set(request.unset_variables).intersection(
        readable_values(ctx.store.view, source.name)
    ):
        raise InvalidInput(
            f"variable {min(names)} was not stored by stack follow",
            remedy=f"swarmpy stack env rm {source.name} {min(names)}",
        )
    if request.secrets.HasField("variables") or request.unset_variables:
        source.secrets.variables = ctx.git_backend().merge_variables(
            stored.secrets.variables, request.secrets.variables, request.unset_variables
        )
        validate(source.spec, source.secrets)
    if request.secrets.token and parse_url(source.spec.url).scheme == "http":
        warn("the token is sent without encryption; use an https:// URL")


def replace_variables(
    ctx: ManagerContext, tx: Transaction, source: GitSource, names: set[str]
) -> None:
    """Delete the write-only values of the variables that a caller sets or removes.

    Raises:
        PermissionDenied: the caller has fewer rights than the owner.
    """
    if OwnerCalls(ctx, source).exceeds_caller():
        raise _needs_owners_rights(source, "changing its variables")
    backend = ctx.git_backend()
    text = source.secrets.variables
    with tx.git_sources.edit(source.id) as edited:
        if replaced := names.intersection(backend.variable_names(text)):
            edited.secrets.variables = backend.merge_variables(text, "", replaced)
        edited.generation += 1  # a commit that is being loaded has the previous values


def keep_rejected(source: GitSource, commit: GitCommit) -> None:
    """Raise PermissionDenied if a loaded commit's content was rejected under an earlier owner."""
    same = (one.id for one in source.commits if one.content_hash == commit.content_hash)
    if {commit.id, *same}.intersection(source.rejected_ids):
        source.rejected_ids[:] = sorted({*source.rejected_ids, commit.id})
        command = how_to_deploy(source.name, commit)
        remedy = f"{source.owner.name} can review it and run: {command}"
        raise PermissionDenied("it was rejected under an earlier owner", remedy=remedy)


def warn_of_new_rights(old: GitSource, new: GitSource) -> None:
    if old.version and new.version and old.owner != new.owner:
        warn(OWNER_CHANGED(new.name, owner=new.owner.name, previous_owner=old.owner.name))
    if new.build_allowed and not old.build_allowed:
        warn(BUILDS_ALLOWED(new.name, owner=new.owner.name))


def require_no_escalation(
    view: View, stored: GitSource, source: GitSource, request: FollowStackRequest
) -> None:
    """A caller with fewer rights than the owner may change only the interval and the login."""
    spec, given = deepcopy(source.spec), {x.name for x, _ in request.secrets.ListFields()}
    spec.interval_s = stored.spec.interval_s
    given -= {"host_keys"} if request.secrets.host_keys == stored.secrets.host_keys else set()
    changes_input = spec != stored.spec or given - {"token", "username", "ssh_key"}
    has_secrets = any(value for _, value in stored.secrets.ListFields())
    has_values = has_secrets or bool(readable_values(view, stored.name))
    if request.take_over or request.action == FOLLOW_ACTION_STOP:
        if has_values:
            raise _needs_owners_rights(stored, "taking over or deleting its stored values")
    elif changes_input or request.unset_variables:
        alternative = "" if has_values else ", or add --take-over"
        raise _needs_owners_rights(stored, "changing what it reads", alternative)


def _needs_owners_rights(source: GitSource, action: str, alternative: str = "") -> PermissionDenied:
    return PermissionDenied(
        f"{source.name} is deployed as {source.owner.name}, and {action} needs all of that "
        "user's permissions",
        remedy=f"ask that user{alternative}",
    )


def _shares_credentials(stored: GitSource, source: GitSource, *, any_path: bool) -> bool:
    """Another user's token may read further repositories of the same server."""
    old, new = (parse_url(x.spec.url) for x in (stored, source))
    paths = {x.path.strip("/").removesuffix(".git") for x in (old, new)}
    return old._replace(path=new.path) == new and (any_path or len(paths) == 1)


def _drop_credentials(source: GitSource, request: FollowStackRequest) -> None:
    """Raise InvalidInput unless the request replaces or removes them."""
    old, new = source.secrets, request.secrets
    if (old.token or old.ssh_key) and not (new.HasField("token") or new.HasField("ssh_key")):
        name = "token" if old.token else "ssh-key"
        raise InvalidInput(
            f"the stored {name} of {source.name} is not sent to another repository",
            remedy=f"add --token-file FILE, --ssh-key FILE or --unset {name}",
        )
    for field in CREDENTIALS:
        old.ClearField(field)
