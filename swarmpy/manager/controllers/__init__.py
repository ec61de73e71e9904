"""The leader's controllers and periodic tasks. Each applies decisions from core/."""
