"""What names mean to a container, which depends on who asks."""
