"""The status of services, jobs and cron jobs, as every listing, wait and health report shows it."""
