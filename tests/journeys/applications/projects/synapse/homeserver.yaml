server_name: shop.example
signing_key_path: /data/signing.key
media_store_path: /data/media_store
macaroon_secret_key: example
listeners:
  - port: 8008
    type: http
    bind_addresses: [0.0.0.0]
    resources:
      - names: [client]
database:
  name: psycopg2
  args: {host: db, dbname: synapse, user: synapse, password: example}

# Test hosts have no outside network.
report_stats: false
trusted_key_servers: []

# The client registers itself, and writes faster than a person.
enable_registration: true
enable_registration_without_verification: true
rc_message: {per_second: 100, burst_count: 100}
