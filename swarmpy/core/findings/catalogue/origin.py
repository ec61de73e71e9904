"""Signs that a deployment is a mistake, such as one from the wrong place.

They are notes, because they are normal for some scripts that use `--fail-on warning`.
"""

from swarmpy.core.findings.finding import note

PROJECT_CHANGED = note(
    "ProjectChanged",
    "{object} was deployed from {previous}, and this deployment comes from {current}",
    "if this is another project, give its stack another name",
)
FILES_CHANGED = note(
    "FilesChanged",
    "{object} was deployed with {previous}, and this deployment has {current}",
    "check the flags that name Compose files, env files and profiles",
)
TAG_MOVED_SINCE_REMOVAL = note(
    "TagMovedSinceRemoval",
    "the tag {image} has moved since {objects} was removed, so a new image will use its data",
    "to keep the earlier image, set resolve_image: changed in the top-level x-swarmpy",
)
STALE_CHECKOUT = note(
    "StaleCheckout",
    "{object} runs commit {commit}, deployed by {user}, and this checkout lacks its changes",
    "pull or merge that commit to keep them; if a squash merge has edited them, add "
    "--accept StaleCheckout",
)
STACK_NAMED_LIKE_SERVICE = note(
    "StackNamedLikeService",
    "{object} is a service of the file, but this command creates a new stack of that name, with "
    "all services and its own volumes",
    "to deploy only that service, run swarmpy stack deploy --service {object}",
)
CONCURRENT_DEPLOYMENT = note(
    "ConcurrentDeployment",
    "{user} deployed revision {revision} of {object} after this command started, and this "
    "deployment replaces it",
    "see swarmpy stack history {object}",
)
VARIABLE_OVERRIDDEN = note(
    "VariableOverridden",
    "the shell overrides variables that stack {stack} stores: {objects}",
    "unset them to deploy the stored values",
)
VARIABLE_NOT_STORED = note(
    "VariableNotStored",
    "the local .env supplies variables that stack {stack} does not store: {objects}",
    "to give everyone the same values, run swarmpy stack env set {stack} NAME=VALUE",
)
LOCAL_VALUE_IGNORED = note(
    "LocalValueIgnored",
    "stack {stack} stores other values than the local .env has, and the stored ones win: {objects}",
    "to change one for everyone, run swarmpy stack env set {stack} NAME=VALUE",
)

CODES = frozenset(
    kind.code
    for kind in (
        PROJECT_CHANGED,
        FILES_CHANGED,
        STALE_CHECKOUT,
        STACK_NAMED_LIKE_SERVICE,
        TAG_MOVED_SINCE_REMOVAL,
        CONCURRENT_DEPLOYMENT,
        VARIABLE_OVERRIDDEN,
    )
)
"""Those about which a person at a terminal is asked."""
