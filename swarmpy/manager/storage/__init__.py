"""The leader's part of storage. The decisions are in core/storage."""
