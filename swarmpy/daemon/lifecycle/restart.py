"""`swarmpy restart`: replaces a node's daemon with one that runs this process's code."""

import os
import signal
from collections.abc import Callable

from swarmpy.daemon import bootstrap, config, systemd
from swarmpy.daemon.lifecycle import leases, processes
from swarmpy.daemon.settings import Settings
from swarmpy.daemon.supervise import RESTART_SIGNAL
from swarmpy.errors import WrongState

KEPT_VARIABLES = ("SWARMPY_PASSPHRASE", "SWARMPY_LOG", "CREDENTIALS_DIRECTORY")
"""Without systemd, the next daemon inherits these from the previous one unless they are set."""


def restart_daemon(settings: Settings, warn: Callable[[str], None]) -> None:
    """Restart the daemon, or start it if it is not running. The caller waits for readiness.

    Raises:
        InvalidInput: the configuration file has errors; nothing has changed.
        WrongState: the daemon runs in the foreground, or a new port is in use; nothing has changed.
        TimedOut: the previous daemon did not stop, or the next one did not start.
    """
    config.check(settings)
    state_dir = settings.state_dir
    supervisor = bootstrap.running_pid(state_dir)
    main_pid = supervisor or systemd.main_pid(state_dir)
    daemon = processes.listening_pid(settings.socket_path)
    if main_pid is None and daemon is not None:
        raise WrongState(
            f"the daemon (process {daemon}) runs in the foreground",
            remedy="restart it where it was started, or run swarmpy stop and swarmpy start",
        )
    inherited = {} if supervisor is None else processes.environment_of(supervisor)
    environment = {name: inherited[name] for name in KEPT_VARIABLES if name in inherited}
    environment |= os.environ
    if main_pid is not None and not processes.handles(main_pid, RESTART_SIGNAL):
        # The daemon has only just been started, so it has nothing to announce or hand over.
        if supervisor is not None:
            processes.send_signal(supervisor, signal.SIGTERM)
            processes.wait_for_exit(supervisor)
        systemd.stop(state_dir)
        bootstrap.start(settings, environment)
        return
    if main_pid is not None and (supervisor is not None or leases.holds_leases(state_dir)):
        processes.send_signal(main_pid, RESTART_SIGNAL)
        processes.wait_for_exit(main_pid)
    if main_pid is not None and (cause := leases.release_leases(state_dir)):
        warn(f"{leases.NOT_RELEASED} ({cause})")
    bootstrap.start(settings, environment, restart=True)
