"""The Docker side of runtime/anonymous_volumes.py: engine calls and the records file."""
