"""A pure SWIM state machine with Lifeguard extensions, and a gossiped table of task endpoints."""
