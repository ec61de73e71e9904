"""What a command does on request, but only after a person at a terminal has confirmed it.

Only a dry run has these findings. Their objects are phrases, such as "service shop_web".
"""

from functools import partial

from swarmpy.core.findings.finding import note

_confirmation = partial(note, asks=True)

DELETES_DATA = _confirmation("DeletesData", "this deletes {objects}")
DELETES_VALUE = _confirmation("DeletesValue", "this discards the swarm's only copy of {objects}")
REMOVES_WORKLOAD = _confirmation("RemovesWorkload", "this removes {objects}")
STOPS_WORKLOAD = _confirmation("StopsWorkload", "this stops {objects}")
