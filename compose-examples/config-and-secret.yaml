# A page from a config and a password from a secret, both mounted as files.
#   PASSWORD=letmein swarmpy stack deploy -c compose-examples/config-and-secret.yaml page
#   curl http://127.0.0.1:8082
services:
  web:
    image: ${HELLO_IMAGE:-swarmpy/hello:1}
    command:
      - sh
      - -c
      - |
        mkdir -p /site && cp /page.html /site/index.html
        echo "the password has $$(wc -c < /run/secrets/password) letters" >> /site/index.html
        httpd -f -p 80 -h /site & trap "kill $$!" TERM; wait
    ports: ["8082:80"]
    configs:
      - {source: page, target: /page.html}
    secrets: [password]
configs:
  page: {content: "a page that every replica shows\n"}
secrets:
  password: {environment: PASSWORD}
