"""A checkout is stale only if it lacks the changes of the commit that runs."""

import asyncio
from pathlib import Path

import pytest

from swarmpy.client.deploy.checkout import read_checkout
from swarmpy.pb.objects_pb2 import StackRevision
from tests.support.checkouts import clone, commit, git, repository

pytestmark = pytest.mark.slow

URL = "https://git.example/team/shop.git"
FILE = "web: 1\n\n\n\ndb: 1\n\n\n\ncache: 1\n"


class Project:
    """A repository on the branch `fix`, and what its stack runs."""

    def __init__(self, parent):
        self.parent = parent
        self.path = repository(parent / "shop", URL, {"compose.yaml": FILE})
        self.running = None
        self.git("checkout -q -b fix")

    def git(self, *commands):
        for command in commands:
            git(self.path, "-c", "core.editor=true", *command.split())

    def write(self, old, new):
        file = self.path / "compose.yaml"
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))

    def edit(self, old, new):
        self.write(old, new)
        commit(self.path, {})

    def deploy(self):
        """Return the codes of the findings."""

        async def compare():
            checkout = await read_checkout([Path(self.path, "compose.yaml")], [])
            previous, self.running = self.running, StackRevision(origin=checkout.origin)
            return await checkout.compare("shop", previous, is_partial=False) if previous else []

        return [one.code for one in asyncio.run(compare())]

    def advance_main(self):
        self.git("checkout -q main")
        self.edit("cache: 1", "cache: 2")

    def squash_merge(self):
        self.git("checkout -q main", "merge -q --squash fix", "commit -q -m Squashed")

    def collect_garbage(self):
        self.git("reflog expire --expire=now --all", "gc -q --prune=now")
        objects = git(self.path, "cat-file", "--batch-all-objects", "--batch-check")
        assert self.running.origin.commit not in objects

    def delete_branch(self):
        self.git("branch -q -D fix")
        self.collect_garbage()

    def clone(self, *flags):
        self.path = clone(self.path, self.parent / "clone", URL, "--single-branch", *flags)

    def worktree(self, start):
        self.git(f"worktree add -q --detach {self.parent / 'tree'} {start}")
        self.path = self.parent / "tree"

    def rebase_interactively(self, script):
        git(self.path, "-c", f"sequence.editor=sed -i.old {script}", "rebase", "-qi", "main")


def on_git(*commands):
    return lambda project: project.git(*commands)


def edit(old, new):
    return lambda project: project.edit(old, new)


def write(old, new):
    return lambda project: project.write(old, new)


def add(name, text):
    return lambda project: commit(project.path, {name: text})


def shallow_clone(project):
    project.clone("--depth", "1")


def worktree_of_main(project):
    project.worktree("main")


def squash_interactively(project):
    project.rebase_interactively("2s/pick/fixup/")


def drop_last_commit(project):
    project.rebase_interactively("2d")


def forget_changes(project):
    """A client of release 0.6 records only the commit's ID."""
    project.running.origin.ClearField("changes")


def deploy(project):
    assert project.deploy() == []


main_moves, squash_merge = Project.advance_main, Project.squash_merge
collect_garbage, delete_branch = Project.collect_garbage, Project.delete_branch
fresh_clone = Project.clone
amend, reword = on_git("commit -qa --amend --no-edit"), on_git("commit -q --amend -m Better")
rebase, to_main = on_git("rebase -q main fix"), on_git("checkout -q main")
pick_both, pick_last = on_git("cherry-pick fix~ fix"), on_git("cherry-pick fix")
merge = on_git("merge -q --no-ff --no-edit fix")
same_line = edit("web: 2", "web: 3")
no_remote = on_git("remote remove origin")
MANY_LINES = "".join(f"line {number}\n" for number in range(2000))

ORDINARY = {
    "the same commit": [],
    "a commit on top": [same_line],
    "uncommitted changes": [write("web: 2", "web: 3")],
    "an amend that adds a change": [write("cache: 1", "cache: 2"), amend],
    "an amend that edits the deployed line": [write("db: 2", "db: 3"), amend],
    "an amend, collected": [write("cache: 1", "cache: 2"), amend, collect_garbage],
    "a reword": [reword],
    "a reword in a fresh clone": [reword, fresh_clone],
    "a rebase": [main_moves, rebase],
    "a rebase, collected": [main_moves, rebase, collect_garbage],
    "a rebase with a commit on top": [main_moves, rebase, same_line],
    "a rebase with a conflict": [
        to_main, edit("web: 1", "web: 9"), on_git("rebase -q -X ours main fix"),
    ],
    "a rebase after a deployment by 0.6": [forget_changes, main_moves, rebase],
    "a rebase and merge": [main_moves, rebase, to_main, on_git("merge -q fix"), fresh_clone],
    "an interactive squash": [squash_interactively],
    "an interactive squash, collected": [squash_interactively, same_line, collect_garbage],
    "a soft reset": [on_git("reset -q --soft main")],
    "a squash merge": [squash_merge],
    "a squash merge into a main that has moved": [main_moves, squash_merge],
    "a squash merge, and edits of its lines": [main_moves, squash_merge, same_line],
    "a squash merge, reverted": [main_moves, squash_merge, on_git("revert --no-edit HEAD")],
    "a squash merge after a review": [same_line, main_moves, squash_merge],
    "a squash merge of a deleted branch": [main_moves, squash_merge, same_line, delete_branch],
    "a squash merge in a fresh clone": [main_moves, squash_merge, same_line, fresh_clone],
    "a squash merge of more commits in a fresh clone": [
        add("README", "text"), main_moves, squash_merge, fresh_clone,
    ],
    "a squash merge of a large branch in a fresh clone": [
        add("lock", MANY_LINES), deploy, main_moves, squash_merge, fresh_clone,
    ],
    "a squash merge of a binary file in a fresh clone": [
        add("logo", "\0one"), deploy, main_moves, squash_merge, add("logo", "\0two"), fresh_clone,
    ],
    "a squash merge of a branch that merged main": [
        main_moves, on_git("checkout -q fix", "merge -q --no-edit main"), deploy,
        squash_merge, same_line, fresh_clone,
    ],
    "a squash merge in a shallow clone": [main_moves, squash_merge, shallow_clone],
    "a squash merge in a worktree": [main_moves, squash_merge, worktree_of_main],
    "a worktree without a remote": [no_remote, deploy, main_moves, squash_merge, worktree_of_main],
    "a detached tag": [main_moves, squash_merge, on_git("tag v1", "checkout -q v1")],
    "a cherry-pick": [main_moves, pick_both],
    "a cherry-pick of a deleted branch": [main_moves, pick_both, delete_branch],
    "a merge commit": [main_moves, merge],
    "a merge commit in a shallow clone": [main_moves, merge, shallow_clone],
    "a fast-forward": [to_main, on_git("merge -q --ff-only fix")],
    "a revert on top": [on_git("revert --no-edit HEAD")],
    "a branch that undoes its own changes": [add("compose.yaml", FILE), deploy, to_main],
    "a diff configuration": [
        on_git("config diff.noprefix true", "config color.ui always", "config diff.context 9"),
        main_moves, squash_merge, fresh_clone,
    ],
}  # fmt: skip
STALE = {
    "one commit behind": [on_git("checkout -q HEAD~")],
    "a hard reset": [on_git("reset -q --hard HEAD~")],
    "a hard reset, collected": [on_git("reset -q --hard HEAD~"), collect_garbage],
    "a dropped commit": [drop_last_commit],
    "a branch that is not merged": [to_main],
    "a main that has moved": [main_moves],
    "another edit of the same lines": [to_main, edit("web: 1", "web: 3"), edit("db: 1", "db: 3")],
    "a cherry-pick of only the last commit": [main_moves, pick_last],
    "the same in a fresh clone": [main_moves, pick_last, fresh_clone],
    "a clone that has not pulled": [to_main, fresh_clone],
    "a clone that has not pulled, with own commits": [main_moves, fresh_clone],
    "a clone that has not pulled what 0.6 deployed": [forget_changes, main_moves, fresh_clone],
    "a clone without the newest commit of a large branch": [
        add("lock", MANY_LINES), edit("db: 2", "db: 3"), deploy,
        on_git("reset -q --hard HEAD~"), fresh_clone,
    ],
    "a clone without a deployed revert": [
        on_git("revert --no-edit HEAD"), deploy, on_git("reset -q --hard HEAD~"), fresh_clone,
    ],
    "a clone without a change that was made once before": [
        edit("db: 2", "db: 1"), edit("db: 1", "db: 2"), deploy,
        on_git("reset -q --hard HEAD~"), fresh_clone,
    ],
    "a squash merge without the last commit": [
        on_git("checkout -q main", "merge -q --squash fix~", "commit -q -m Squashed"),
    ],
    "an old tag": [on_git("tag v1 main", "checkout -q v1")],
    "an old worktree": [worktree_of_main],
    "a missing binary file": [add("logo", "\0"), deploy, on_git("checkout -q HEAD~")],
    "a missing empty file": [add("empty", ""), deploy, on_git("checkout -q HEAD~")],
    "lines in another order": [
        add("list", "a\nb\n"), add("list", "b\na\n"), deploy, on_git("checkout -q HEAD~"),
    ],
}  # fmt: skip


@pytest.fixture
def project(tmp_path):
    """The stack runs the branch `fix`, which has two commits."""
    project = Project(tmp_path)
    project.edit("web: 1", "web: 2")
    project.edit("db: 1", "db: 2")
    project.deploy()
    return project


@pytest.mark.parametrize("workflow", ORDINARY)
def test_an_ordinary_workflow_has_no_finding(project, workflow):
    for step in ORDINARY[workflow]:
        step(project)
    assert project.deploy() == []


@pytest.mark.parametrize("mistake", STALE)
def test_a_checkout_without_the_deployed_changes_is_stale(project, mistake):
    for step in STALE[mistake]:
        step(project)
    assert project.deploy() == ["StaleCheckout"]


def test_profiles_are_not_compared_with_an_origin_that_lacks_them(project):
    project.running.origin.profiles = "prod"
    assert project.deploy() == ["FilesChanged"]
    project.running.origin.ClearField("profiles")
    checkout = asyncio.run(read_checkout([project.path / "compose.yaml"], [], ["prod"]))
    assert asyncio.run(checkout.compare("shop", project.running, is_partial=False)) == []


def test_the_recorded_hashes_never_change(project):
    """Stored revisions have them, and clients of other releases compare them."""
    of_commit, _of_branch = project.running.origin.changes.samples
    assert of_commit.line_hashes.hex() == "2f4e4280601ef027"
