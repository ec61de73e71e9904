"""The leader's part of restore points."""
