"""Findings about variables and secrets that lose their value."""

from functools import partial

from swarmpy.core.findings.finding import risk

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
