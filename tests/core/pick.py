"""Selects the actions of one type from a decision."""

from typing import TypeVar

from swarmpy.core.model.actions import Decision

A = TypeVar("A")


def pick(decision: Decision, kind: type[A]) -> list[A]:
    return [action for action in decision.actions if isinstance(action, kind)]
