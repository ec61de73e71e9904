"""The methods of `Client` for volumes and their backups."""
