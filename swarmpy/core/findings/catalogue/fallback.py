"""Findings about versions that meet data of another version."""

from swarmpy.core.findings.finding import risk, warning

STAYS_DOWN = warning(
    "StaysDown",
    "{object} {state_text}, because the failed version may have converted its data: {changes}",
    "if these are only uploads, mark their mount as files in x-swarmpy.data for later releases; "
    "if the previous version can use that data, run: {command} --accept OldVersionOnChangedData",
    meaning="The failed version may have converted its data, so the previous one does not start. "
    "The service stays down, or keeps answering with errors. If the previous version can use that "
    "data, run the rollback that the message names. A mount that holds only plain files, such as "
    "uploads, prevents no rollback once it is marked as `files` in `x-swarmpy.data`.",
)
KEEPS_RUNNING = warning(
    "KeepsRunning",
    "{object} keeps running although it is not healthy, because {reason}",
    "if it is still starting, wait: the services that depend on it start once it is healthy; "
    "otherwise see swarmpy status",
)
DATABASE_MAY_BE_MIGRATED = warning(
    "DatabaseMayBeMigrated",
    "the previous version of {object} fails too; the newer one may have migrated its database",
    "see swarmpy service logs {object}; if the database was migrated, correct and deploy the "
    "newer version, or restore the database from a backup",
)
OLD_VERSION_ON_CHANGED_DATA = risk(
    "OldVersionOnChangedData",
    "an earlier version of {object} starts on data that the failed version may have converted: "
    "{changes_text}",
    "if it cannot use that data, restore a backup or deploy a corrected version",
)
RESTORE_POINT_AVAILABLE = warning(
    "RestorePointAvailable",
    "stack {object} has a restore point from before the upgrade",
    "returning to that release and its data loses the writes since {time}; to see the plan, run: "
    "swarmpy stack restore {object} {id}",
)
MIGRATION_SKIPPED = risk(
    "MigrationSkipped",
    "the selected services await {objects}, which has changed and does not run",
    "to run it first: swarmpy stack deploy {options} {stack}",
    code="MigrationIncomplete",
)
