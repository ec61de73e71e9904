"""Validates placement rules (constraints, spread, affinity, tolerations) and node taints."""

import re

from swarmpy.core.scheduler.constraint import KEYS, is_key, parse
from swarmpy.core.validation.errors import ErrorList
from swarmpy.pb.specs_pb2 import Placement
from swarmpy.pb.types_pb2 import (
    TAINT_EFFECT_NO_EXECUTE,
    TAINT_EFFECT_UNSPECIFIED,
    TOLERATION_OPERATOR_EXISTS,
    PlacementStrategy,
    Taint,
    TaintEffect,
    TaskAffinity,
    Toleration,
    TolerationOperator,
)

WEIGHT_MAX = 100
SKEW_MAX = 1000
TAINT_PATTERN = re.compile(r"[a-zA-Z0-9]([a-zA-Z0-9_./-]{0,251}[a-zA-Z0-9])?")
_TAINT_SYNTAX = "letters and digits, optionally separated by '_', '.', '/' or '-'"
_EFFECTS = "no-schedule, prefer-no-schedule or no-execute"


def check_placement(placement: Placement, errors: ErrorList) -> None:
    """Validate a task's placement."""
    for i, expression in enumerate(placement.constraints):
        _check_constraint(f"constraints[{i}]", expression, errors)
    for i, key in enumerate(placement.spread):
        if not is_key(key):
            errors.add(
                f"spread[{i}]",
                f"is {key!r}",
                f"one of {', '.join(KEYS)}",
                "use the node label to spread tasks over",
            )
    for i, platform in enumerate(placement.platforms):
        if not platform.os and not platform.architecture:
            errors.add(f"platforms[{i}]", "is empty", "an os or an architecture", "remove it")
    check_strategy(placement.strategy, errors)
    _check_affinity_and_spread(placement, errors)
    for i, preference in enumerate(placement.preferences):
        under = errors.under(f"preferences[{i}]")
        _check_constraint("constraint", preference.constraint, under)
        under.check_number("weight", preference.weight, 1, WEIGHT_MAX)
    for i, toleration in enumerate(placement.tolerations):
        _check_toleration(toleration, errors.under(f"tolerations[{i}]"))


def check_strategy(strategy: PlacementStrategy.ValueType, errors: ErrorList) -> None:
    """Check that the placement strategy exists."""
    if strategy not in PlacementStrategy.values():
        errors.add("strategy", f"is {strategy}", "spread or binpack", "correct it")


def check_taint(taint: Taint, errors: ErrorList) -> None:
    """Validate a taint that is being added to a node."""
    if not TAINT_PATTERN.fullmatch(taint.key):
        errors.add("key", f"is {taint.key!r}", _TAINT_SYNTAX, "choose another key")
    if taint.value and not TAINT_PATTERN.fullmatch(taint.value):
        errors.add(
            "value",
            f"is {taint.value!r}",
            f"an empty value or {_TAINT_SYNTAX}",
            "choose another value",
        )
    if taint.effect == TAINT_EFFECT_UNSPECIFIED or taint.effect not in TaintEffect.values():
        errors.add("effect", f"is {taint.effect}", _EFFECTS, "choose one")


def _check_affinity_and_spread(placement: Placement, errors: ErrorList) -> None:
    for field, terms in (
        ("affinity", placement.affinity),
        ("anti_affinity", placement.anti_affinity),
    ):
        for i, term in enumerate(terms):
            _check_affinity(term, errors.under(f"{field}[{i}]"))
    _check_contradiction(placement, errors)
    for i, rule in enumerate(placement.topology_spread):
        _check_key(rule.topology_key, errors.under(f"topology_spread[{i}]"))
        errors.check_number(f"topology_spread[{i}].max_skew", rule.max_skew, 1, SKEW_MAX)
    keys = (rule.topology_key for rule in placement.topology_spread)
    errors.check_unique("topology_spread", keys)


def _check_affinity(term: TaskAffinity, errors: ErrorList) -> None:
    if bool(term.service) == bool(term.labels):
        found = "both a service and labels" if term.service else "neither a service nor labels"
        errors.add("", f"has {found}", "exactly one of them", "select the tasks with one")
    _check_key(term.topology_key, errors)
    errors.check_number("weight", term.weight, 0, WEIGHT_MAX)


def _check_key(key: str, errors: ErrorList) -> None:
    if not is_key(key):
        errors.add(
            "topology_key",
            f"is {key!r}",
            f"one of {', '.join(KEYS)}",
            "use the node attribute that defines the topology domain",
        )


def _check_contradiction(placement: Placement, errors: ErrorList) -> None:
    required = [term for term in placement.affinity if not term.weight]
    for i, term in enumerate(placement.anti_affinity):
        if not term.weight and term in required:
            errors.reject(
                f"anti_affinity[{i}]",
                "contradicts an identical required affinity",
                "remove one of them or give it a weight",
            )


def _check_constraint(path: str, expression: str, errors: ErrorList) -> None:
    errors.check_parses(path, lambda: parse(expression))


def _check_toleration(toleration: Toleration, errors: ErrorList) -> None:
    if toleration.effect not in TaintEffect.values():
        errors.add("effect", f"is {toleration.effect}", f"none, {_EFFECTS}", "correct it")
    if toleration.operator not in TolerationOperator.values():
        errors.add("operator", f"is {toleration.operator}", "equal or exists", "correct it")
    elif toleration.operator == TOLERATION_OPERATOR_EXISTS:
        if toleration.value:
            errors.reject("value", "must be empty when the operator is exists", "remove it")
    elif not toleration.key:
        errors.add("key", "is empty", "a taint key", "set it or use exists to match any key")
    if toleration.key and not TAINT_PATTERN.fullmatch(toleration.key):
        errors.add("key", f"is {toleration.key!r}", _TAINT_SYNTAX, "correct it")
    if toleration.HasField("stay_s"):
        errors.check_duration("stay_s", toleration.stay_s)
        if toleration.effect not in {TAINT_EFFECT_UNSPECIFIED, TAINT_EFFECT_NO_EXECUTE}:
            errors.reject("stay_s", "is only allowed with the effect no-execute", "remove it")
