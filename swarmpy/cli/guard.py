"""Asks a person before a command deletes data, ends a service or opens access.

A command lists no effects itself. It passes its SDK calls to `Guard`, which asks the leader what
they would do, and `decide` turns that into a question or none.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.cli.questions import Questions
from swarmpy.cli.stack_context import check_context
from swarmpy.client.transport.preview import effects_of
from swarmpy.core.findings.finding import identities
from swarmpy.errors import StateConflict, SwarmPyError
from swarmpy.pb.effects_pb2 import (
    EFFECT_KIND_DELETES_DATA,
    EFFECT_KIND_DELETES_VALUE,
    EFFECT_KIND_OPENS_ACCESS,
    EFFECT_KIND_REMOVES,
    EFFECT_KIND_STOPS,
    Effect,
)
from swarmpy.rpc.call_warnings import reported_to

if TYPE_CHECKING:
    from swarmpy.client.deploy.deployment import Deployment

_DELETIONS = {EFFECT_KIND_DELETES_DATA, EFFECT_KIND_DELETES_VALUE}
_VERBS = {
    EFFECT_KIND_DELETES_DATA: "delete",
    EFFECT_KIND_DELETES_VALUE: "discard the swarm's only copy of",
    EFFECT_KIND_REMOVES: "remove",
    EFFECT_KIND_STOPS: "stop",
    EFFECT_KIND_OPENS_ACCESS: "open access to",
}
"""In the order in which the effects are printed."""


@dataclass(frozen=True, slots=True)
class Decision:
    reasons: list[Effect]
    """The effects that a person must confirm. Without any, nothing is asked."""
    continues_on_silence: bool


def decide(effects: Iterable[Effect]) -> Decision:
    """Return whether a command with these effects asks, and what no answer means.

    On a guarded stack, every effect counts, and silence never deletes. On any other, only a
    deletion counts that the command does not mention.
    """
    reasons = [one for one in effects if one.guarded or one.implied]
    deletes_guarded = any(one.guarded and one.kind in _DELETIONS for one in reasons)
    return Decision(reasons, continues_on_silence=not deletes_guarded)


class Guard:
    """The questions of one command. Creating it prints the context that the command changes."""

    def __init__(self, *stacks: str, yes: bool) -> None:
        """Raises InvalidInput if one of `stacks` is the current project, in a wrong context."""
        check_context(*stacks)
        self.questions = Questions(assume_yes=yes)
        self._confirmed_effects: list[Effect] = []
        self._confirmed_findings = identities(())

    def run[R](self, call: Callable[[], R]) -> R:
        """Make an SDK call, after a question if it needs one. Raises as `confirm`."""
        self.confirm(self.effects(call))
        return call()

    def each[T, R](self, call: Callable[[T], R], targets: Sequence[T]) -> Iterator[tuple[T, R]]:
        """Ask once about all targets. Then make the call for each, and yield it with its result."""
        effects: list[Effect] = []
        unknown: list[T] = []
        for target in targets:
            try:
                effects += self.effects(partial(call, target))
            except SwarmPyError:  # the call may succeed after those for the earlier targets
                unknown.append(target)
        self.confirm(effects)
        for target in targets:
            if target in unknown:
                self.confirm(self.effects(partial(call, target)))
            yield target, call(target)

    def effects(self, call: Callable[[], object]) -> list[Effect]:
        """Return what an SDK call would do, or nothing without a terminal. Raises its errors."""
        if not self.questions.can_ask:
            return []
        with reported_to(lambda _finding: None):  # the call itself reports them
            return effects_of(call)

    def confirm(self, effects: Iterable[Effect]) -> None:
        """Ask if the effects need it. Raises StateConflict if the answer is no."""
        decision = self._decide(effects)
        if decision.reasons:
            self._ask("Continue?", decision)

    def confirm_deployment(self, client: SyncClient, deployment: Deployment) -> bool:
        """Ask about a planned deployment's effects, and about its findings, which are printed.

        Returns whether it has asked. Raises as `confirm`.
        """
        if not self.questions.can_ask:
            return False
        findings = identities(deployment.findings_to_confirm())
        decision = self._decide(self.effects(lambda: client.run(deployment.commit(0))))
        if not decision.reasons and findings <= self._confirmed_findings:
            return False
        self._ask(f"Deploy {deployment.request.spec.name} anyway?", decision)
        self._confirmed_findings |= findings
        return True

    def _decide(self, effects: Iterable[Effect]) -> Decision:
        return decide(one for one in effects if one not in self._confirmed_effects)

    def _ask(self, question: str, decision: Decision) -> None:
        _show(decision.reasons)
        if not self.questions.ask(question, on_silence=decision.continues_on_silence):
            raise StateConflict(
                "cancelled, because the answer was not yes",
                remedy="to continue without this question, as in a script, add --yes",
            )
        self._confirmed_effects += decision.reasons


def _show(effects: Sequence[Effect]) -> None:
    for stack in dict.fromkeys(one.stack for one in effects):
        own = [one for one in effects if one.stack == stack]
        if any(one.guarded for one in own):
            render.note(f"Stack {stack} is guarded by x-swarmpy.fail_on. This command would:")
        else:
            render.note("This command would:")
        for kind, verb in _VERBS.items():
            if subjects := dict.fromkeys(one.subject for one in own if one.kind == kind):
                render.note(f"  {verb} {', '.join(subjects)}")
