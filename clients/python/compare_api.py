"""Fails if the package in the directory NEW breaks the public API of that in OLD.

Usage: compare_api.py OLD NEW. `griffe check` would add a worktree to the repository.
"""

import sys

import griffe


def is_default_ttl(breakage: griffe.Breakage) -> bool:
    """Up to 0.1.5, the default was written as 30. None means the same, unless `at_most` is less."""
    if breakage.kind is not griffe.BreakageKind.PARAMETER_CHANGED_DEFAULT:
        return False
    before, after = breakage.old_value, breakage.new_value
    return (before.name, before.default, after.default) == ("ttl", "30", "None")


old, new = (
    griffe.load("fencepost", search_paths=[path], allow_inspection=False, resolve_aliases=True)
    for path in sys.argv[1:]
)
breakages = [each for each in griffe.find_breaking_changes(old, new) if not is_default_ttl(each)]
for breakage in breakages:
    print(breakage.explain())
sys.exit(bool(breakages))
