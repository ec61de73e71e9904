services:
  web:
    image: hello:1
    deploy: {replicas: 1.0}
    user: 007
    environment: {VERSION: 1.10, UMASK: 022, QUOTED: '1.10'}
    healthcheck: {test: [CMD, 'true'], retries: 1e2}
