"""Signs that a deployment is a mistake, such as one from the wrong place.

Most are notes, because they are normal for some scripts that use `--fail-on warning`.
"""

from functools import partial

from swarmpy.core.findings.finding import note, risk

_confirmation = partial(note, asks=True)

PROJECT_CHANGED = _confirmation(
    "ProjectChanged",
    "{object} was deployed from {previous}, and this deployment comes from {current}",
    "if this is another project, give its stack another name",
)
FILES_CHANGED = _confirmation(
    "FilesChanged",
    "{object} was deployed with {previous}, and this deployment has {current}",
    "check the flags that name Compose files, env files and profiles",
)
SERVICE_REMOVED = risk(
    "ServiceRemoved",
    "this removes {objects}, and does not come from the same project and files as the stack",
    "check the directory, the stack's name, and the flags that name files and profiles",
)
OVERRIDE_NOT_READ = risk(
    "OverrideNotRead",
    "{object} is not read, unlike in Docker Compose",
    "{remedy_text}",
    meaning="An override file or `COMPOSE_FILE` is not read. Name the files that count with `-c`.",
    code="FilesIgnored",
    instead="name the files that count with -c, once",
)
STALE_CHECKOUT = _confirmation(
    "StaleCheckout",
    "{object} runs commit {commit}, deployed by {user}, and this checkout lacks its changes",
    "pull or merge that commit to keep them; if a squash merge has edited them, add "
    "--accept StaleCheckout",
)
STACK_NAMED_LIKE_SERVICE = _confirmation(
    "StackNamedLikeService",
    "{object} is a service of the file, but this command creates a new stack of that name, with "
    "all services and its own volumes",
    "to deploy only that service, run swarmpy stack deploy --service {object}",
)
CONCURRENT_DEPLOYMENT = _confirmation(
    "ConcurrentDeployment",
    "{user} deployed revision {revision} of {object} after this command started, and this "
    "deployment replaces it",
    "see swarmpy stack history {object}",
)
VARIABLE_OVERRIDDEN = _confirmation(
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
