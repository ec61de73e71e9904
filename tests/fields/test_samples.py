"""Every field has a valid sample, so that the other tests in this directory cover it."""

from tests.fields.samples import all_samples, fail_on, is_valid

REFUSED = [
    "limits.generic",
    "limits.disk_bytes",
    "reservations.pids",
    "first:sidecar_position",
    "readiness_probe.grace_s",
    "startup_probe.success_threshold",
    "liveness_probe.success_threshold",
    "environment_from.config.on_change",
    "environment_from.secret.on_change",
    "pod.pull_secrets.id",
]
REFUSED_IN_INIT = [
    "health_check",
    "startup_probe",
    "readiness_probe",
    "liveness_probe",
    "post_start",
    "pre_stop",
    "sidecar_position",
]
FIXED = ["pod.pull_secrets.on_change", "pod.pull_secrets.optional"]
"""Validation allows only one value."""


def test_each_field_has_a_valid_sample_or_is_refused() -> None:
    problems = []
    for sample in all_samples():
        is_refused = sample.is_in(REFUSED) or (
            sample.role == "init" and sample.is_in(REFUSED_IN_INIT)
        )
        if is_refused:
            if is_valid(sample.after):
                problems.append((sample, "is accepted: remove it from REFUSED"))
        elif not (is_valid(sample.before) and is_valid(sample.after)):
            problems.append((sample, "has an invalid sample: give it a value in samples.py"))
        elif (sample.before == sample.after) != sample.is_in(FIXED):
            problems.append((sample, "has a sample that changes nothing: see samples.py"))
    fail_on(problems)
