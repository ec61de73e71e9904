"""Images on the Docker Engine: pulls, registry lookups, and the record of what was pulled."""
