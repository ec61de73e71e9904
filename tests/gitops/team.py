"""A simulated swarm with a Git server, used through the real CLI in virtual time."""

import asyncio
import functools
import shlex

from swarmpy import Client
from swarmpy.core.model.task import is_live
from tests.operator_sim.scenario import Scenario
from tests.operator_sim.simulated import SimulatedSwarm
from tests.operator_sim.virtual_cli import virtual_clients
from tests.support.fakes import virtual_loop
from tests.support.fakes.sender import Inbox

URL = "https://git.example/shop.git"
FOLLOW = f"stack follow shop {URL} --every 20s"


class Team:
    def __init__(self, swarm, directory):
        self.swarm, self.cluster, self.git = swarm, swarm.cluster, swarm.cluster.world._git
        self.directory, self.files = directory, {}

    def push(self, subject, compose=None, **files):
        """Commit changes, and return the short id. `a__b_conf` is a/b.conf, and None deletes."""
        files = {"/".join(k.split("__")).replace("_", "."): text for k, text in files.items()}
        self.files |= files | ({"compose.yaml": compose} if compose else {})
        self.files = {name: text for name, text in self.files.items() if text is not None}
        return self.git.push(URL, subject, self.files)[:7]

    async def run(self, line, exit_code=0, user=""):
        command = await self.swarm.swarmpy(shlex.split(line), user)
        output = "\n".join(one.text for one in command.lines)
        assert command.exit_code == exit_code, output
        return output

    def client(self):
        return Client(self.swarm._connect(""))

    async def json(self, line):
        return (await self.swarm.swarmpy([*line.split(), "--format", "json"])).json()

    async def states(self):
        commits = (await self.json("stack follow shop"))["commits"]
        return [one["state"].lower().removeprefix("commit_state_") for one in commits]

    async def problems(self, user=""):
        status = (await self.swarm.swarmpy(["status", "--format", "json"], user)).json()
        return status.get("swarm", status).get("problems", [])

    async def inbox(self):
        inbox = self.cluster.world.inboxes["json://ops"] = Inbox()
        await self.run("notify add ops json://ops")
        await self.sleep(20)
        inbox.messages.clear()
        return inbox.messages

    async def invite(self, user):
        await self.swarm.accept(user, await self.run(f"user add -q -n shop --role edit {user}"))

    async def sleep(self, seconds):
        await self.cluster.run_for(seconds)

    @property
    def view(self):
        return self.cluster.newest_view()

    def tasks(self):
        return [task for task in self.view.tasks if is_live(task)]

    def images(self):
        return sorted({task.spec.containers[0].image for task in self.tasks()})


def _settings_of(container):
    return {"exit_after_s": "1", "exit_code": "1"} if "crash" in container.image else {}


def simulated(managers=1, workers=0):
    """Turn `async def test(team)` into a test that runs in virtual time."""

    def decorate(test):
        def wrapper(tmp_path):
            async def main(_rng):
                swarm = SimulatedSwarm(Scenario((), managers, workers))
                for host in swarm.cluster.hosts.values():
                    host.runtime.settings_of = _settings_of
                with virtual_clients():
                    async with swarm.cluster, asyncio.timeout(4 * 3600):
                        await swarm.remove_taint()
                        await test(Team(swarm, tmp_path))

            virtual_loop.run(main, 0)

        functools.update_wrapper(wrapper, test)
        del wrapper.__wrapped__
        return wrapper

    return decorate
