"""Plans stack deployments, keeps their revision history and evaluates their outcome."""
