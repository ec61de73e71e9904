"""Flag definitions that commands share, and parsers for flag values."""
