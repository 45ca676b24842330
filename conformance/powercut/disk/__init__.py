"""A file system in memory that knows what was synced. Each disk is a process: `python -m disk MOUNT_POINT SEED`.

It promises only what POSIX does. A sync of a file keeps its bytes and its length, and a sync of a directory keeps the
names in that directory. A power cut keeps a random part of the rest.
"""
