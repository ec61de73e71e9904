services:
  web:
    image: hello:1
    credential_spec: {file: x}
    provider: {type: x}
    use_api_socket: true
    models: [llm]
models: {llm: {model: x}}
