"""Volumes in btrfs subvolumes, and their snapshots."""
