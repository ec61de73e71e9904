"""Asks a person before a command deletes data, ends a service or opens access.

A command lists no effects itself. It passes its SDK calls to `Guard`, which asks the leader what
they would do, and `needs_confirmation` selects what it asks about.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.cli.questions import Questions, cancelled
from swarmpy.cli.stack_context import check_context
from swarmpy.client.transport.preview import effects_of
from swarmpy.core.findings.finding import identities
from swarmpy.errors import SwarmPyError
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

_VERBS = {
    EFFECT_KIND_DELETES_DATA: "delete",
    EFFECT_KIND_DELETES_VALUE: "discard the swarm's only copy of",
    EFFECT_KIND_REMOVES: "remove",
    EFFECT_KIND_STOPS: "stop",
    EFFECT_KIND_OPENS_ACCESS: "open access to",
}
"""In the order in which the effects are printed."""


def needs_confirmation(effect: Effect) -> bool:
    """Return whether a person is asked about an effect.

    That is so for a deletion of data, for a deletion that the command does not mention, and for
    every effect on a guarded stack.
    """
    if effect.implied or effect.guarded:
        return True
    # A restore may be an emergency, and already needs --force to overwrite data.
    return effect.kind == EFFECT_KIND_DELETES_DATA and not effect.is_restore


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
        if reasons := self._unconfirmed(effects):
            self._ask("Continue?", reasons)

    def confirm_deployment(self, client: SyncClient, deployment: Deployment) -> bool:
        """Ask about a planned deployment's effects, and about its findings, which are printed.

        Returns whether it has asked. Raises as `confirm`.
        """
        if not self.questions.can_ask:
            return False
        findings = identities(deployment.findings_to_confirm())
        reasons = self._unconfirmed(self.effects(lambda: client.run(deployment.commit(0))))
        if not reasons and findings <= self._confirmed_findings:
            return False
        self._ask(f"Deploy {deployment.request.spec.name} anyway?", reasons)
        self._confirmed_findings |= findings
        return True

    def _unconfirmed(self, effects: Iterable[Effect]) -> list[Effect]:
        reasons = filter(needs_confirmation, effects)
        return [one for one in reasons if one not in self._confirmed_effects]

    def _ask(self, question: str, reasons: list[Effect]) -> None:
        _show(reasons)
        if not self.questions.ask(question):
            raise cancelled()
        self._confirmed_effects += reasons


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
