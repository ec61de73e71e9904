"""The tiers and stages of scripts/test. It runs before .venv exists, so it imports no packages."""
