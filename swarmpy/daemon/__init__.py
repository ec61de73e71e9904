"""The composition root: builds and runs one node from its settings."""

import gc

gc.set_threshold(100_000)  # collect rarely during imports; gc_tuning.py sets the final values
