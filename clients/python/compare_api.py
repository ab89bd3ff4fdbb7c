"""Fails if the package in the directory NEW breaks the public API of that in OLD.

Usage: compare_api.py OLD NEW. `griffe check` would add a worktree to the repository.
"""

import sys

import griffe

old, new = (
    griffe.load("fencepost", search_paths=[path], allow_inspection=False, resolve_aliases=True)
    for path in sys.argv[1:]
)
breakages = list(griffe.find_breaking_changes(old, new))
for breakage in breakages:
    print(breakage.explain())
sys.exit(bool(breakages))
