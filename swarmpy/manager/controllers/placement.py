"""The loops that find a task its place: first what it must own, then the node it runs on."""

from __future__ import annotations

from swarmpy.manager.controllers.allocator import Allocator
from swarmpy.manager.controllers.base import ControlLoop
from swarmpy.manager.controllers.nodes import PreemptLoop
from swarmpy.manager.controllers.scheduler import Scheduler

PLACEMENT_LOOPS: tuple[type[ControlLoop], ...] = (Allocator, Scheduler, PreemptLoop)
