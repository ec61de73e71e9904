"""Findings about versions that meet data of another version."""

from swarmpy.core.findings.finding import risk, warning

STAYS_DOWN = warning(
    "StaysDown",
    "{object} stays down, because the failed version may have converted its data: {changes}",
    "if the previous version can use that data, run: {command}",
)
MIGRATION_SKIPPED = risk(
    "MigrationSkipped",
    "the selected services await {objects}, which has changed and does not run",
    "to run it first: swarmpy stack deploy {options} {stack}",
)
