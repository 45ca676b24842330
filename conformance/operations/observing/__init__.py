"""Clients and tools for the tests of metrics and tracing."""
