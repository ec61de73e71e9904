"""Deploys a step's file as a commit, and reports its recorded outcome as a command would."""

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING

from tests.operator_sim import commands
from tests.operator_sim.compose import PROJECT_FILES, compose_text, edited_files
from tests.operator_sim.observations import Command, Commit, Line, StepResult, commit_row
from tests.operator_sim.oracle.history import was_applied

if TYPE_CHECKING:
    from tests.operator_sim.driver import Swarm

CHECK_INTERVAL_S = 1
TIMEOUT_S = 240
EXIT_CODES = {"succeeded": 0, "rejected": 2, "failed": 4, "held": 6, "superseded": 6}
"""For each final outcome, as `stack follow --now` has them."""
TIMED_OUT = 5


def _text(finding: dict) -> str:
    return f"{finding['severity']}: {finding['message']} [{finding.get('code', '')}]"


class Following:
    def __init__(self, swarm: Swarm, *, is_spread: bool) -> None:
        self._is_spread = is_spread
        self._swarm = swarm
        self._newest = ""
        self._source: dict | None = None

    async def source(self) -> dict | None:
        """Return what `stack follow` shows: {} if nothing is followed, and None if it fails."""
        if not self._newest:
            return {}
        command = await self._swarm.swarmpy(commands.SOURCE_LINE)
        if command.exit_code and "does not follow" not in command.stderr:
            return None
        self._source = command.json() or {}
        return self._source

    async def deploy(self, index: int, result: StepResult) -> None:
        """Push, and then watch the poller, unless the step or a new setting needs a command."""
        step, swarm, user = result.step, self._swarm, commands.user_of(result.step)
        await self.source()
        profiles = self._source["spec"].get("profiles", []) if self._source else None
        files = PROJECT_FILES | {"compose.yaml": compose_text(step.file, is_spread=self._is_spread)}
        self._newest = await swarm.push(commands.reason_of(index), files | edited_files(step.file))
        commit = result.commit = Commit(self._newest)
        commit.is_setup = profiles != step.file.profile.split()
        if commit.is_setup or step.commit == "now":
            line = commands.follow_line(step) if commit.is_setup else commands.NOW_LINE
            result.command = await swarm.swarmpy(line, user)
            commit.state = commit_row(await self.source(), commit.id).get("state", "")
            if not self._source and "was not deployed" in result.command.stderr:
                commit.state = "rejected"
        if result.command is None or (result.command.exit_code == 1 and not commit.is_setup):
            result.command = await self._watch(commit, result.started_s)
        row = commit_row(self._source, commit.id)
        is_live = commit.state != "failed" and not (self._source or {}).get("drift")
        if row.get("unchanged") and not is_live:  # the step is meant to deploy its file
            again = await swarm.swarmpy(commands.approval_line(commit.id), user)
            result.command = replace(again, started_s=result.command.started_s)
            commit.state = commit_row(await self.source(), commit.id).get("state", "")
            commit.is_repeated = True
        if commit.state == "held":
            commit.status = await swarm.swarmpy(["status", "--format", "json"])
            if step.approves:
                approval = await swarm.swarmpy(commands.approval_line(commit.id), user)
                result.command = replace(approval, started_s=result.command.started_s)
                commit.is_approved = True
                commit.state = commit_row(await self.source(), commit.id).get("state", "")
        await self.source()
        row = commit_row(self._source, commit.id)
        commit.findings = [Line(result.started_s, _text(one)) for one in row.get("findings", ())]
        if row.get("deployed_at_ms") and not was_applied(
            result.command
        ):  # the poller prints no changes
            result.command.lines.append(Line(swarm.now(), "unchanged (not listed)"))

    async def _watch(self, commit: Commit, started_s: float) -> Command:
        row, until_s = {}, self._swarm.now() + TIMEOUT_S
        while commit.state not in EXIT_CODES and self._swarm.now() < until_s:
            await asyncio.sleep(CHECK_INTERVAL_S)
            source = await self.source()
            row = commit_row(source, commit.id) or row
            is_skipped = not row and commit_row(source, self._newest)
            commit.state = "superseded" if is_skipped else row.get("state", "")
        now_s, exit_code = self._swarm.now(), EXIT_CODES.get(commit.state, TIMED_OUT)
        error = f"error: {commit.state or 'not seen'}: {row.get('message', '')}"
        lines = [Line(now_s, error, is_stderr=True)] if exit_code else []
        return Command(["(polls)", commit.id[:7]], started_s, now_s, exit_code, lines)
