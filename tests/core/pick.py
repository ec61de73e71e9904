"""Selects the actions of one type from a decision."""

from swarmpy.core.model.actions import Decision


def pick[A](decision: Decision, kind: type[A]) -> list[A]:
    return [action for action in decision.actions if isinstance(action, kind)]
