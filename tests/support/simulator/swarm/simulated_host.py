"""One host of a simulated swarm, and the daemon that runs on it.

The disk, its keys, the clock and the containers survive a daemon restart. Connections, the
in-memory store and the daemon's asyncio tasks do not.
"""

import asyncio

from tests.support.simulator.story import bug_in
from tests.support.simulator.swarm.machine import Machine
from tests.support.simulator.swarm.simulated_daemon import Daemon
from tests.support.simulator.world import World

RESTART_S = 5.0
"""Delay before restarting a daemon that exited, like systemd's RestartSec."""
DEATH_S = 60.0
"""Time allowed for a cancelled daemon to exit."""


class SimulatedHost(Machine):
    """A machine that can be powered on and off, and that restarts its daemon."""

    def __init__(self, world: World, name: str, node_id: str = "") -> None:
        super().__init__(world, name, node_id)
        self.daemon: Daemon | None = None
        """Set while the daemon is running."""
        self._boots = 0
        self._supervisor: asyncio.Task[None] | None = None

    @property
    def is_up(self) -> bool:
        return self._supervisor is not None

    # --- power

    def boot(self, *, found: bool = False) -> None:
        """Power on and run the daemon. With `found`, bootstrap a single-manager swarm."""
        assert self._supervisor is None, f"{self.name} is up"
        self._world.network.restart(self.name)
        self.disk.switch_on()
        self.runtime.available = True
        self._supervisor = asyncio.get_running_loop().create_task(
            self._supervise_daemon(found=found)
        )

    async def cut_power(self) -> None:
        """Power off: unsynced data is lost, containers die, and peers are not notified."""
        self._world.network.crash(self.name)
        self.disk.switch_off()
        self.runtime.crash()
        self.fence.crash()
        self.overlay.networks.clear()
        self.runtime.available = False
        await self._stop_supervisor()

    async def stop_daemon(self) -> None:
        """Stop only the daemon. Connections are refused and containers keep running."""
        self._world.network.hang_up(self.name)
        await self._stop_supervisor()

    async def _stop_supervisor(self) -> None:
        assert self._supervisor is not None, f"{self.name} is down"
        supervisor, self._supervisor = self._supervisor, None
        supervisor.cancel()
        _, alive = await asyncio.wait([supervisor], timeout=DEATH_S)
        if alive:
            self._world.story.blame(f"{self.name}: the daemon did not exit after cancellation")

    # --- the daemon

    async def _supervise_daemon(self, *, found: bool) -> None:
        """Run the daemon and restart it whenever it exits."""
        current = asyncio.current_task()
        # If a child fails during cancellation, TaskGroup raises only that failure.
        while self._supervisor is current:
            self._boots += 1
            try:
                daemon = Daemon(self, self._world, self._boots)
                self.daemon = daemon
                await daemon.run(found=found)
            except Exception as error:  # noqa: BLE001 - simulates a process boundary
                self._record_exit(error)
            finally:
                self.daemon = None
            self._world.network.hang_up(self.name)
            if self._supervisor is current:
                await asyncio.sleep(RESTART_S)

    def _record_exit(self, error: Exception) -> None:
        self._world.story.tell("daemon_died", node=self.name, why=str(error))
        bug = bug_in(error)
        # Exiting on a disk error is correct, because the in-memory state may be wrong.
        if bug is not None and not isinstance(bug, OSError):
            self._world.story.blame_error(f"the daemon of {self.name} crashed", bug)
