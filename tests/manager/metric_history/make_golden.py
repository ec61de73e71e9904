"""Write the golden files of format 1 of the metric history. Never regenerate them."""

import math
from pathlib import Path

from swarmpy.manager.metric_history.files import HistoryFiles
from swarmpy.manager.metric_history.periods import SAMPLE_MS, Period, sample_values

GOLDEN = Path(__file__).parent / "golden" / "format-1"
AT_MS = 1_800_000_000_000

if __name__ == "__main__" and not GOLDEN.exists():
    samples = {
        Period(SAMPLE_MS, AT_MS, 1): sample_values(
            {"n1": [1, 2, 3, 4, 5, 6, 7, 8]}, {"s1": [1, 2, 3, 4, 5, math.nan]}
        ),
        Period(SAMPLE_MS, AT_MS + SAMPLE_MS, 1): sample_values({}, {"s1": [3, 4, 5, 6, 7, 8]}),
    }
    HistoryFiles(GOLDEN).store(samples, AT_MS + 7_200_000)
