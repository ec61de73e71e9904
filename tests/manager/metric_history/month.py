"""Generates a month of metric history with a daily rhythm, a memory leak and an outage."""

import math
import random
from collections.abc import Sequence
from pathlib import Path

from swarmpy.manager.metric_history.files import HistoryFiles
from swarmpy.manager.metric_history.periods import DAY_MS, SAMPLE_MS, STEPS, Period
from swarmpy.pb.metric_files_pb2 import PeriodValues

MIB, GIB = 1 << 20, 1 << 30


def write_month(
    directory: Path, now_ms: int, service_ids: Sequence[str], node_ids: Sequence[str]
) -> None:
    """Fill every step, as if a leader had been sampling until `now_ms`."""
    rng, files = random.Random(1), HistoryFiles(directory)
    for step in reversed(STEPS):
        samples, contents = step.step_ms // SAMPLE_MS, {}
        end_ms = now_ms - now_ms % step.step_ms
        for at_ms in range(end_ms - step.files_max * step.step_ms, end_ms, step.step_ms):
            if 4 * DAY_MS < now_ms - at_ms < 4.5 * DAY_MS:
                continue
            content = contents[Period(step.step_ms, at_ms, samples)] = PeriodValues()
            rhythm = 1.2 + math.sin(2 * math.pi * at_ms / DAY_MS)
            leak = at_ms % (5 * DAY_MS) / (5 * DAY_MS)
            disk = (70 - (now_ms - at_ms) / DAY_MS) * GIB
            for key in (*service_ids, *node_ids):
                load = rhythm * rng.uniform(0.9, 1.1)
                burst = rng.uniform(1.05, 1.4) if samples > 1 else 1
                means = [0.2 * load, (100 + 300 * leak) * MIB]
                if key in node_ids:
                    means += [0.5 * load, 2, (2 + leak) * GIB, 8 * GIB, disk, 100 * GIB]
                    factors = [burst, burst, burst, 1, burst, 1, 1, 1]
                    subject = content.nodes[key]
                else:
                    errors = rng.uniform(0, 2) if rng.random() < 0.02 else 0
                    means += [40 * load, errors, 0.01 * load, 0.06 * load]
                    factors = [burst] * len(means)
                    subject = content.services[key]
                subject.counts.extend([samples] * len(means))
                subject.means.extend(means)
                subject.peaks.extend(a * b for a, b in zip(means, factors, strict=True))
        files.store(contents, now_ms)
