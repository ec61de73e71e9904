"""Signs that a deployment comes from the wrong place. A person at a terminal is asked about them.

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
    "check the -c and --env-file flags",
)
STALE_CHECKOUT = note(
    "StaleCheckout",
    "{object} runs commit {commit}, deployed by {user}, and the checked-out branch lacks it",
    "pull or merge that commit to keep its changes",
)
CONCURRENT_DEPLOYMENT = note(
    "ConcurrentDeployment",
    "{user} deployed revision {revision} of {object} after this command started, and this "
    "deployment replaces it",
    "see swarmpy stack history {object}",
)

CODES = frozenset(
    kind.code for kind in (PROJECT_CHANGED, FILES_CHANGED, STALE_CHECKOUT, CONCURRENT_DEPLOYMENT)
)
