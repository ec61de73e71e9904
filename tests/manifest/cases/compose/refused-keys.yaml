services:
  web:
    image: hello:1
    credential_spec: {file: x}
    provider: {type: x}
    use_api_socket: true
    umask: 022
    models: [llm]
models: {llm: {model: x}}
