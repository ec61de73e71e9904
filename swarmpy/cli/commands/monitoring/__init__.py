"""Commands for events, notifications, scheduling decisions and the dashboard."""
