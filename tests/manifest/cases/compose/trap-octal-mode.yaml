services:
  web:
    image: hello:1
    secrets: [{source: key, mode: '0999'}, {source: key, target: b, mode: 010000}]
secrets: {key: {content: x}}
