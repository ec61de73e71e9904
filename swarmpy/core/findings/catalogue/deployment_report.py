"""Findings in the report of a failed deployment: why a version runs, and the next step."""

from swarmpy.core.findings.finding import note

VERSION_FAILED = note(
    "VersionFailed",
    "{cause_text}",
    "{remedy_text}",
    meaning="After a failed deployment: this service has failed. The fact `cause` says how.",
)
VERSION_KEPT = note(
    "VersionKept",
    "{reason_text}",
    meaning="After a failed deployment: this service or cron job has not been rolled back.",
)
VERSION_RESTORED = note(
    "VersionRestored",
    "it was rolled back",
    meaning="After a failed deployment: this service or cron job was rolled back without failing.",
)
VERSION_WAITING = note(
    "VersionWaiting",
    "the new version waits for {services}",
    meaning="After a failed deployment: this service's new version awaits its dependencies.",
)
ROLLBACK_RUNNING = note(
    "RollbackRunning", "the rollback is still running", "wait, and then run: swarmpy why {object}"
)
ROLLBACK_AVAILABLE = note(
    "RollbackAvailable",
    "deploy a corrected version, or return to revision {revision}",
    "to do that, run: swarmpy stack rollback {object}",
)
