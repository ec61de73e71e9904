"""A node's part of storage. The decisions are in core/storage."""
