"""The `swarmpy` command-line interface. The entry point is in main.py."""

import gc

# Commands are short-lived and create little garbage, so run the cyclic GC less often.
gc.set_threshold(100_000)
