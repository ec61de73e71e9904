"""Raft consensus: pysyncobj's core with SwarmPy's own write-ahead log, transport and snapshots."""
