name: Bug report
description: SwarmPy does not do what the manual says.
body:
  - type: markdown
    attributes:
      value: Do not report a vulnerability here. SECURITY.md says how to do that privately.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include your commands and their output.
    validations:
      required: true
  - type: textarea
    id: file
    attributes:
      label: Compose file
      description: The smallest one that shows the problem. Remove passwords and tokens.
      render: yaml
  - type: input
    id: version
    attributes:
      label: Output of `swarmpy version`
    validations:
      required: true
  - type: textarea
    id: bundle
    attributes:
      label: Diagnostic bundle
      description: >-
        Run `swarmpy doctor --bundle report.json` as root on the affected host and on a manager, and
        attach the files. That works even if the daemon is down. A bundle includes names and
        addresses, so read it first.
