services:
  web:
    image: shop:1
    x-swarmpy:
      update:
        canary: {percent: 100, for: 5, duration: 2m}
  api:
    image: shop:1
    x-swarmpy: {update: {canary: true}}
