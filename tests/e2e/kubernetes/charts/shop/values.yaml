image: swarmpy/hello:1
greeting: hello
replicas: 2
migration: "true"  # the command of the pre-upgrade hook
ready: true
