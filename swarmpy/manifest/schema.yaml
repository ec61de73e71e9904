# SwarmPy's keys in Compose files, as `KEY: TYPE - TEXT`, or `KEY TYPE - TEXT:` above nested keys.
# TYPE is a scalar type of schema.py, enum(a,b), or the nested keys: `closed` refuses other keys, and
# `open` allows them and short forms. A[] is a list, A|B is either, and A|B{} maps any key to A or B.
services open{} - The stack's services: &service
  pre_start open[] - Init containers of each task: &container
    volumes open[] - Volumes and host paths to mount:
      x-swarmpy closed - SwarmPy's settings for this mount:
        data: enum(local,shared,disposable,project,files) - The data policy of this mount.
    configs open[] - Configs to mount: &reference
      x-swarmpy closed - SwarmPy's settings for this file:
        key: text - Mounts only this key.
        version: integer - Pins this version.
        update: enum(roll,live) - Whether new content starts a rolling update or replaces the file in place.
    secrets open[] - Secrets to mount: *reference
    x-swarmpy closed - SwarmPy's settings for this container: &container_extension
      data: enum(local,shared,disposable,project,files){} - The data policy for each mount path in the container.
      pushed_image: text - Written by stack export. The name in the swarm of an image that is given by its name on a node's engine, swarmpy.invalid/NAME. It is ignored for any other image.
      environment_from closed[] - Variables from configs and secrets:
        config: text - The config to read.
        secret: text - The secret to read.
        key: text - The one key to read.
        variable: text - The name of the variable to set.
        prefix: text - A prefix for the names of the variables.
        optional: boolean - Skips the source if it does not exist.
  <<: *container
  x-swarmpy closed - SwarmPy's settings for this service:
    <<: *container_extension
    ingress text|closed|closed[] - HTTP routes to the service. The short form is HOST/PATH:
      host: text|text[] - Host names. *.shop.example matches one more label. A name with non-ASCII letters is converted to its xn-- form. The default is any host.
      path: text - The path to match, by default as a prefix of whole segments. /api matches /api/x, but not /apis.
      path_match: enum(prefix,exact,regex) - How the path is matched. A regex is an RE2 pattern for the whole path.
      scheme: enum(http,https) - Matches only this scheme. With https, plain requests that match no other route are redirected.
      method: text|text[] - Matches only these methods.
      header: pairs - Matches only requests with these headers.
      client: text|text[] - Matches only clients in these address ranges.
      priority: integer - Among matching routes, the highest priority wins. Ties go to the most specific host, then an exact path, the longest path, and the route that has had the host and path longest.
      redirect_from: text|text[] - Other host names, whose requests are redirected permanently to the route's first host, with their path and query. The route's tls applies to them too.
      maintenance_page text|closed - An HTML file of at most 64 KiB, which is sent with status 503 while the service is stopped or has no ready task:
        content: text - The HTML itself, instead of a file.
      port: integer - The container port. The default is the only TCP port under ports, or else 80, or 443 if the tasks expect TLS.
      weight: integer - Splits requests between services with the same conditions.
      mirror: integer - Copies this percentage of another service's requests to this one. That service must be in this file and have the same conditions. The responses are discarded.
      tls enum(acme,cluster)|closed - Serves HTTPS with a certificate from this source:
        from: enum(acme,cluster) - The issuer of the certificate.
        secret: text - A secret of this file that holds the certificate and its key.
        redirect: boolean - Redirects HTTP to HTTPS. The default is true.
        hsts: duration - The max-age of the Strict-Transport-Security header.
      strip_prefix: text - Removes this prefix from the path. X-Forwarded-Prefix carries the original prefix.
      replace_prefix: text - Replaces the matched prefix of the path with this one.
      add_prefix: text - Adds this prefix to the path.
      preserve_path: boolean - Forwards the path as received. Use it for image proxies and signed URLs.
      allow: text|text[] - Refuses clients outside these address ranges.
      basic_auth: text|text[] - Users, as printed by htpasswd -nB.
      forward_auth text|closed - Asks a login service about each request. The short form is its URL:
        address: text - The login service's URL.
        request_headers: text|text[] - The client's headers that the service gets. The default is all.
        response_headers: text|text[] - Identity headers to copy from a 2xx response into the request. The client's own are removed.
        response_cookies: text|text[] - Cookies that a 2xx response may set on the client. "*" means all.
        sign_in_url: text - Status 401 becomes a redirect to this URL. The requested URL is added as the parameter rd unless there is one. It can contain `$$scheme`, `$$host`, `$$http_host`, `$$request_uri` and `$$escaped_request_uri`.
      trusted_headers: text|text[] - Identity headers that the route accepts from a trusted proxy, at most 32. They are removed from all other requests. The default is none.
      rate_limit closed - Limits the requests of each client:
        average: number - Requests per period.
        period: duration - The period that average refers to.
        burst: integer - Requests that may arrive at once.
      compress: boolean - Compresses responses with gzip. It applies to text from 1 KiB. Leave it off for pages that show both a secret and text from the request (BREACH).
      request_headers: pairs - Request headers to set. An empty value removes one.
      response_headers: pairs - Response headers to set. An empty value removes one.
      balance: enum(fastest,round-robin,least-connections,client-hash) - How a task is chosen. The default is fastest, the faster of two random tasks.
      sticky_cookie: text - The name of a cookie for session affinity.
      protocol: enum(http,https,h2c,grpc) - The protocol to the tasks. https accepts any certificate unless backend_tls has a ca. h2c and grpc are HTTP/2 without TLS, but grpc with backend_tls uses TLS.
      backend_tls closed - Connects to the tasks with TLS. The default protocol is then https:
        ca text|closed - A PEM file of at most 64 KiB, without a private key. A task's certificate must be one of its certificates, or be signed by one:
          content: text - The PEM text itself, instead of a file.
        server_name: text - The name to send with SNI. With ca, the certificate must be valid for it.
      health_check: text - A path that every node requests from the tasks. The interval is 5s. After two failures, a task gets requests only if no other is available.
      timeout: duration - The time limit for the first response byte. The default is 10m.
      max_body: size - The largest request body.
      max_in_flight: integer - The most concurrent requests per task. WebSockets and event streams do not count. The default is 16384.
      proxy_protocol: boolean - Sends the client address with PROXY protocol v2.
    update closed - Budgets, deadline and canary of rolling updates:
      max_surge: budget - Extra tasks during an update, as a number or a percentage.
      max_unavailable: budget - Unavailable tasks during an update, as a number or a percentage.
      progress_deadline: duration - How long an update may make no progress before it fails.
      ignore_responses: boolean - Keeps a new version even if its requests get 5xx responses.
      canary closed - Tries the new version on a part of the requests first:
        percent: integer - The share of replicas and requests, from 1 to 99. The default is 10.
        for: duration - How long the canary is observed. The default is 2m.
    drain: duration - How long a stopping task may finish its requests.
    hold: duration - How long requests wait for a replacement task.
    replace_unhealthy: duration|enum(never,immediately) - How long a task that was healthy may be unhealthy before it is replaced. The default is 2m, or 10m with data. With immediately, every unhealthy task is replaced at once, as in Docker Swarm.
    wait_for_node: duration - How long a task on a node that is down is not replaced. The default is 1m for a single replica that takes no traffic and for a cron run with forbid, and otherwise 0s.
    after_reboot: enum(reuse,replace) - Whether tasks keep their containers after a crash, a stop or a reboot, or get new ones. The default is reuse.
    revisions_kept: integer - Earlier revisions to keep. The default is 10.
    autoscale closed - Adjusts the replica count to CPU or memory usage:
      min: integer - The fewest replicas. The default is 1.
      max: integer - The most replicas. Required.
      cpu: ratio - Target CPU usage, relative to a task's reservation or else its limit.
      memory: ratio - Target memory usage, relative to a task's reservation or else its limit.
      tolerance: ratio - Deviation from the target that causes no scaling. The default is 10%.
      scale_up_window: duration - Scaling up uses the lowest recommendation in this period. The default is 0.
      scale_down_window: duration - Scaling down uses the highest recommendation in this period. The default is 5m.
    stateful boolean|closed - Gives each replica a stable ordinal and hostname:
      parallel: boolean - Starts and stops all replicas at once.
      partition: integer - Updates only this ordinal and higher ones. Lower it to continue.
      first_ordinal: integer - The ordinal of the first task.
    bare: boolean - Runs a single task that is not replaced when it ends.
    job closed - Limits of a replicated or global job:
      parallelism: integer - Tasks of a replicated job that run at once. The default is all.
      backoff_limit: integer - Failed tasks that a run tolerates. The default is 6, or no limit with restart_policy.max_attempts.
      active_deadline: duration - Maximum duration of a run. The default is no limit.
      ttl_after_finish: duration - Removes the service this long after its run ends.
    cron text|closed - Runs the service on a schedule, such as "30 3 * * *": &cron
      schedule: text - A cron expression, a name such as @daily, or @every DURATION. Required. An expression can start with CRON_TZ=NAME and a field for seconds. @every counts from the cron job's creation.
      time_zone: text - The schedule's IANA time zone. The default is UTC.
      concurrency: enum(allow,forbid,replace) - What happens if the previous run is still active. With allow, runs overlap. forbid waits for it, and replace stops it. The default is forbid if the job mounts writable data or its image has a VOLUME, and otherwise allow.
      starting_deadline: duration - Skips a run that is later than this.
      suspend: boolean - Starts no runs.
      successful_history: integer - Successful runs to keep. The default is 3.
      failed_history: integer - Failed runs to keep. The default is 1.
    containers open{} - More containers in each task, by name: &pod_container
      <<: *container
      container_restart: enum(always,on-failure,never) - Replaces the service's container_restart for this container.
      probes closed - Startup, readiness and liveness probes: &probes
        startup closed - The other probes wait for this one. A failure restarts the container: &probe
          exec: text[] - A command that must exit with 0. No shell is used.
          http text|closed - An HTTP GET request. The short form is :PORT/PATH: &http
            port: integer - The container port.
            path: text - The path to request.
            scheme: enum(http,https) - With https, the certificate is not verified.
            headers: pairs - Request headers.
            host: text - The host to request.
          tcp: integer - A port that must accept a connection.
          grpc integer|closed - A port whose gRPC health check must return SERVING:
            port: integer - The container port.
            service: text - The service name in the health check request.
          initial_delay: duration - The time before the first check.
          period: duration - The time between checks. The default is 10s.
          timeout: duration - The time limit of a check. The default is 1s.
          success_threshold: integer - Consecutive successes that count as passing. The default is 1.
          failure_threshold: integer - Consecutive failures that count as failing. The default is 3.
          grace: duration - Replaces stop_grace_period after a failed probe.
        readiness closed - While this fails, the task receives no traffic: *probe
        liveness closed - A failure restarts the container: *probe
      hooks closed - Actions after the container starts and before it stops: &hooks
        post_start closed - Runs after the container has started: &hook
          exec: text[] - A command that must exit with 0. No shell is used.
          http text|closed - An HTTP GET request. The short form is :PORT/PATH: *http
          user: text - The user that runs the command.
          privileged: boolean - Runs the command with all privileges.
        pre_stop closed - Runs before the container is stopped: *hook
      resources closed - Limits and reservations of this container:
        reservations closed - What the scheduler reserves for the container: &reservations
          cpus: number - CPU cores.
          memory: size - Memory.
        limits closed - The most that the container may use:
          <<: *reservations
          pids: integer - Processes.
    init_containers open{} - Containers that run to completion before the others start: *pod_container
    container_restart: enum(always,on-failure,never) - When to restart a container within its task.
    probes closed - Startup, readiness and liveness probes: *probes
    hooks closed - Actions after the container starts and before it stops: *hooks
    placement closed - Preferences, tolerations, affinity and topology spread:
      strategy: enum(spread,binpack) - Spreads tasks over the nodes, or fills one node after another.
      prefer closed[] - Constraints that are preferred but not required:
        constraint: text - A constraint such as node.labels.disk == ssd.
        weight: integer - How much a match counts.
      tolerations closed[] - Node taints that the tasks tolerate:
        key: text - The taint's key.
        operator: enum(equal,exists) - With exists, any value matches.
        value: text - The taint's value.
        effect: enum(no-schedule,prefer-no-schedule,no-execute) - The taint's effect. The default is all.
        stay: duration - How long running tasks stay on a node with the taint.
      affinity closed[] - Places tasks near matching tasks: &affinity
        service: text - Matches the tasks of this service.
        external: boolean - The service belongs to another stack and is given by its full name.
        labels: pairs - Matches the tasks with these labels.
        key: text - The node attribute that defines a domain, such as node.labels.zone.
        weight: integer - Makes the rule a preference. Without a weight it is required.
      anti_affinity closed[] - Places tasks away from matching tasks: *affinity
      topology_spread closed[] - Spreads tasks evenly over the values of a node attribute:
        key: text - The node attribute that defines a domain, such as node.labels.zone.
        max_skew: integer - The largest difference in tasks between domains. The default is 1.
        schedule_anyway: boolean - Places a task even if that exceeds max_skew.
    reserve_disk: size - Disk space to reserve for a task's writable layer.
    priority: integer - Scheduling priority. A task may preempt tasks with a lower one.
    never_preempts: boolean - Waits for room instead of preempting other tasks.
    disruption closed - Limits how many tasks may be evicted at once:
      max_unavailable: budget - Tasks that may be unavailable, as a number or a percentage.
      min_available: budget - Tasks that must stay available, as a number or a percentage.
    depends_on closed{} - Services of other stacks to wait for, by their full names:
      condition: enum(service_started,service_healthy,service_completed_successfully) - What to wait for.
    docker_socket: enum(swarm,engine) - Which API a mount of /var/run/docker.sock gives.
    resolve_image: enum(once,never) - Whether the image's tag is pinned to a digest.
  ports open[] - Ports to publish:
    x-swarmpy closed - SwarmPy's settings for this port:
      proxy_protocol: boolean - Sends the client address with the PROXY protocol.
      snat: boolean - Replaces the client's address with the node's.
  deploy open - Mode, replicas, resources and updates:
    schedule text|closed - Runs the service on a schedule, such as "30 3 * * *": *cron
  x-cron text|closed - Runs the service on a schedule, such as "30 3 * * *": *cron
jobs open{} - Containers that run to completion, on a schedule or on demand: *service
networks open{} - The stack's networks:
  x-swarmpy closed - SwarmPy's settings for this network:
    scope: enum(swarm,node) - Whether the network spans all nodes or is separate on each.
volumes open{} - The stack's volumes:
  x-swarmpy closed - SwarmPy's settings for this volume:
    scope: enum(node,pinned,slot) - One volume on each node, on one node, or for each replica.
    retain boolean|closed - With false, a volume of scope slot is deleted with its replica:
      when_deleted: enum(retain,delete) - What happens to the volume when its service is removed.
      when_scaled: enum(retain,delete) - What happens to the volume when its service is scaled down.
    backup boolean|closed - Backs up the volume on a schedule: &backup
      schedule: text - When to back up, as for a cron job. The default is @daily.
      time_zone: text - The schedule's IANA time zone. The default is UTC.
      repository: text - The repository's name, if it is not the default one.
      keep closed - How many snapshots to keep. The default is all:
        last: integer - The latest snapshots to keep.
        hourly: integer - Hourly snapshots to keep.
        daily: integer - Daily snapshots to keep.
        weekly: integer - Weekly snapshots to keep.
        monthly: integer - Monthly snapshots to keep.
        yearly: integer - Yearly snapshots to keep.
      pause_limit: duration - How long the containers may be paused before the backup fails. The default is 10s.
      command: text|text[] - Saves this command's output instead of the files.
      service: text - The service in which the command runs.
    standby boolean|closed - Keeps a copy of the volume on another node:
      every: duration - The time between copies.
      failover: enum(manual,auto) - Whether the standby takes over by itself when the node fails.
      failover_after: duration - How long the node must be unreachable first. The default is 60s. The minimum is 20s.
      max_age: duration - An older copy is used only by swarmpy volume failover. The default is 10m, or four intervals if that is longer.
      pool_size: size - The size of the pool file that holds the volume.
configs open{} - The stack's configs: &content
  x-swarmpy closed - SwarmPy's settings for this config or secret:
    keys text|closed{} - Several files in one object, each as its content or a source:
      file: text - The file to read.
      content: text - The content itself.
      environment: text - The variable to read.
    decrypt: boolean - Decrypts content that sops encrypted. The default for a secret is true.
secrets open{} - The stack's secrets: *content
x-swarmpy closed - SwarmPy's settings for this stack:
  backup boolean|closed - Backs up the stack's volumes and project directories:
    <<: *backup
    before_deploy: enum(upgrade,always,never) - Which deployments first make a restore point. The default, upgrade, means those that change a pulled image.
    exclude: text[] - The host paths, project directories and external volumes to leave out.
    paths: text[] - Host paths to include although another stack writes to them too. It needs an administrator.
  accept open[] - Risks that this version of the file takes on purpose. A refused deployment prints the entry, which also has the risk's facts:
    code: text - The code of the risk.
    object: text - The service, volume or other object that it applies to.
  colocate: boolean - Whether the services prefer one node. The default for a new stack is true.
  context: text|text[] - The contexts in which commands may change the stack. A name can have * as a wildcard.
  entry_points: pairs - The Traefik entry points with unusual names that are public, each with http or https.
  fail_on: text|text[] - Also refuses deployments with a warning or one of these codes, and makes commands ask before a service stops. The stack keeps the setting until a file changes it, and none removes it.
  container_names: boolean - Gives the running container of a single replica its container_name in the engine.
  resolve_image: enum(always,changed,never) - The default for --resolve-image. With changed, running images keep their digests, unless they are built, pushed to the swarm or always pulled.
  share_paths_with: text[] - The stacks whose host paths or volumes this one also writes to on purpose.
  silence: text[] - The codes of warnings and notes that are not reported.
