"""Findings about variables and secrets that lose their value."""

from functools import partial

from swarmpy.core.findings.finding import note, risk

_lost = partial(risk, code="ValueLost")

VARIABLE_EMPTIED = _lost(
    "VariableEmptied",
    "variable {object} has a value in the running revision, and now becomes empty",
    "check that the .env file or the shell has it; swarmpy stack env set stores it in the swarm",
)
STORED_VALUE_EMPTIED = _lost(
    "StoredValueEmptied",
    "an empty value replaces the stored one of variable {object}",
    "check where the new value comes from; to remove the variable, use swarmpy stack env rm",
)
VALUES_DELETED = _lost(
    "ValuesDeleted",
    "the data of {object} stays, but the swarm's only copy of {values_text} is deleted",
    "save the values that this data needs, or delete the data first",
)
OLD_VALUE_RETURNS = _lost(
    "OldValueReturns",
    "{object} was changed after the release that this rollback undoes, and gets its old value back",
    "to keep the new value, deploy the earlier version from its checkout",
    meaning="A rollback cannot keep a variable or a secret that was changed later.",
)
ROTATION_UNDONE = _lost(
    "RotationUndone",
    "a command has changed {kind} {object}, and this deployment brings back its earlier content",
    "put the new content into its source",
    meaning="A deployment would undo the rotation of a secret, or the edit of a config.",
)
VALUES_KEPT = note(
    "ValuesKept",
    "the rollback keeps today's value of {objects}",
    meaning="A rollback keeps a database's password, or a value that was changed later.",
)
