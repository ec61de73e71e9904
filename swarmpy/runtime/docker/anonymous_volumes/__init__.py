"""The Docker side of runtime/storage/anonymous_volumes.py: engine calls and the records file."""
