"""The findings that only a Git commit has."""

from swarmpy.core.findings.finding import risk, warning

OWNER_CHANGED = warning(
    "OwnerChanged",
    "anyone who can push for {object} now has the permissions of {owner}, not of {previous_owner}",
)
BUILDS_ALLOWED = warning(
    "BuildsAllowed",
    "allowing builds means trusting {owner}, and anyone who can deploy or push for {object}, "
    "with the build node",
    "to undo it: swarmpy stack follow {object} --no-allow-build",
)
STORED_VALUES_UNUSED = risk(
    "StoredValuesUnused",
    "this deployment of {object} does not get its stored values: {names}",
    "set them yourself, or deploy with them: {command}",
)
ROLLBACK_UNDONE = risk(
    "RollbackUndone",
    "this would undo a user's rollback of {objects}, and bring back the version of commit {commit}",
    "push a revert or a correction; new variables and settings take effect with it",
)
DELETED_TAG = warning(
    "DeletedTag", "the deployed tag {object} was deleted, so this may be a downgrade"
)
UNREPLACED_VARIABLE = warning(
    "UnreplacedVariable", "{file}: variable {object} is not set, so ${{{object}}} stays"
)
EMPTY_SECRET_KEY = warning("EmptySecretKey", "key {key} of {objects} is empty")
FAILED_IMAGE_SKIPPED = warning(
    "FailedImageSkipped",
    "the newest image of {objects} has failed before, so the running one stays",
    "push a corrected image, or try it again: swarmpy stack follow {stack} --approve {commit}",
)
TAG_NOT_CHECKED = warning("TagNotChecked", "cannot check whether {object} has moved: {error_text}")
POD_MOUNT_DROPPED = risk(
    "PodMountDropped",
    "{object} no longer writes to {source} at {target}",
    code="StartsEmpty",
)
DELETED_AT_ONCE = warning(
    "DeletedAtOnce",
    "{object} is deleted at once, also if this commit fails, so that it does not write to its "
    "volumes together with a successor",
)
BUILD_FAILED = warning(
    "BuildFailed",
    "the build of {objects} failed on {node}: {cause_text}",
    "see its log: swarmpy stack follow {stack}",
)
BUILD_NOT_ALLOWED = warning(
    "BuildNotAllowed",
    "building {objects} needs an administrator's permission, because a member owns {stack}",
    "ask an administrator to run: swarmpy stack follow {stack} --allow-build",
)
