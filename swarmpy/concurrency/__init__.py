"""Cancellation and the timing of periodic work, for asyncio code."""
