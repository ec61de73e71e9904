services:
  db: {image: hello:1, container_name: store}
  web:
    image: hello:1
    external_links: ['proxy:gateway']
    pid: 'container:db'
