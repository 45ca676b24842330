"""Confluent's serializers in four languages, and the messages that they exchange through a registry.

Each language has a program that takes one task a line, as JSON, and does it with a new client of the registry:

- `action` is `write` or `read`. `url`, `topic` and `kind` say where, and with which type of schema.
- `schema` is the text. For Protobuf, `files` has the descriptors as in generated code: a set in hex, imports first.
- `register`, `normalize` and `latest` are the settings of a serializer.
- Each of `messages` has the `name` of its type, and as `content` a value to write, or bytes in hex to read.

It answers with one line: a list that has `content` or `error` for each message.
"""
