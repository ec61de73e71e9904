"""Findings about what a deployment, an update or a stop does to workloads."""

from swarmpy.core.findings.finding import note, risk, warning

NEXT_COMMIT_REVERTS = warning(
    "NextCommitReverts",
    "{object} follows a Git repository, so {change_text} holds only until the next commit "
    "that changes the stack",
    "to keep it longer: swarmpy stack follow {object} --pause",
)
WAITS_FOR_MIGRATION = note(
    "WaitsForMigration",
    "the migration {object} of an earlier deployment is still running; a deployment waits for it",
)
REMOVED_AT_ONCE = note(
    "RemovedAtOnce",
    "{objects} will be removed at once, even if this deployment fails",
    "swarmpy stack rollback undoes that",
)
PAUSE_DISABLES_STACK_ROLLBACK = note(
    "PauseDisablesStackRollback",
    "failure_action: {action} on {objects} turns off the automatic rollback of the whole stack: "
    "if one service fails, the others keep their new version",
    "to roll them back together, remove that setting",
)
VALUE_STILL_ENCRYPTED = warning(
    "ValueStillEncrypted",
    "{object} gets a value that is still encrypted with sops",
    "upgrade the client",
)
HANDOVER_WITHOUT_FALLBACK = warning(
    "HandoverWithoutFallback",
    "{object} is scaled to 0 at once, so the ports and routes that it hands over stay down if "
    "this deployment fails",
    "to avoid that, scale it down with a later deployment",
)
REMOVAL_PENDING = note(
    "RemovalPending",
    "the removal of {items} still waits for a deployment of this stack to succeed",
    "to remove without waiting, deploy with --remove-now",
)
STOPS_BEFORE_SUCCESSOR = note(
    "StopsBeforeSuccessor",
    "{object} stops before {successor} starts, because both use {claim}; it starts again if "
    "{successor} fails",
)
SUCCESSOR_TAKES_DATA = note(
    "SuccessorTakesData",
    "{object} stops before {successor} starts, because both use {claim}; it starts again if "
    "{successor} fails without having changed that data",
)
EARLIER_FAILURE_REMAINS = warning(
    "EarlierFailureRemains",
    "{objects} failed in an earlier deployment; the selected services are deployed, but until "
    "that is corrected, the command and the history report a failure",
)
SHARED_FILE_CHANGES = note("SharedFileChanges", "{file} also changes for {objects}")
SCALE_UNDONE = warning(
    "ScaleUndone",
    "service {object} was scaled to {current}, and this deployment sets its replicas to {replicas}",
    "to keep {current}, set deploy.replicas in the file",
)
EMPTY_SECRET = warning("EmptySecret", "{secret_text} is empty", meaning="A secret has no content.")
NOT_STOPPED = warning("NotStopped", "{object} keeps running, because {reason_text}")
STOP_INTERRUPTS_MIGRATION = warning(
    "StopInterruptsMigration", "this interrupts the migration {object}; a start runs it again"
)
STOP_DURING_UPDATE = warning(
    "StopDuringUpdate",
    "the update of {object} has not finished, and a start runs the new version in every replica",
    "to avoid that: swarmpy service rollback {object}",
)
STACK_STAYS_STOPPED = warning(
    "StackStaysStopped", "{objects} will stay stopped until you run: swarmpy stack start"
)
UPDATE_INTERRUPTS_MIGRATION = risk(
    "UpdateInterruptsMigration",
    "this update stops the migration {object}, which is still running",
    code="MigrationIncomplete",
)
SERVICE_STAYS_STOPPED = warning(
    "ServiceStaysStopped", "{object} stays stopped until you run: swarmpy service start {object}"
)
RUNS_OVERLAP = warning(
    "RunsOverlap",
    "{reason_text}; both run at once",
    meaning="A cron job is run by hand while an earlier run is active.",
)
FILE_KEYS_MISSING = warning(
    "FileKeysMissing",
    "new pods of {objects} cannot start until {kind} '{file}' has these keys again, or their "
    "template no longer needs them: {keys}",
)
NODE_IMAGE_USED = note(
    "NodeImageUsed",
    "the existing data stays with its node's version of {objects}, instead of the registry's",
    "to keep it in later deployments, set resolve_image: changed in the top-level x-swarmpy; "
    "to upgrade, deploy with --resolve-image always",
)
IMAGE_IN_OTHER_NAMESPACE = warning(
    "ImageInOtherNamespace",
    "{object} was pushed to namespace {pushed_to}, so {namespace} does not use it",
    "run: swarmpy image push {object} --namespace {namespace}",
)
FOLLOWING_ENDED = note("FollowingEnded", "{object} no longer follows {url}")
KUBERNETES_OBJECT_REPLACED = warning(
    "KubernetesObjectReplaced",
    "{kind} {object} was created with Helm or kubectl, and this deployment replaces it",
)
