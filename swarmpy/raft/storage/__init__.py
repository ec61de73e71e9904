"""Raft's durable state: the encrypted write-ahead log and snapshot files."""
