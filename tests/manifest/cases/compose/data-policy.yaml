services:
  web:
    image: web
    volumes: ["/mnt/nfs:/media", "/srv/uploads:/uploads"]
    x-swarmpy:
      data: {/mnt/nfs: shared, /upload: local, /var/cache: disposable}
