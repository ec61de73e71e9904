services:
  web:
    image: hello:1
    container_name: _web
    external_links: [proxy]
