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


def is_indirect_base(breakage: griffe.Breakage) -> bool:
    """Griffe compares only direct bases, but a class may inherit through a new one."""
    if breakage.kind is not griffe.BreakageKind.CLASS_REMOVED_BASE:
        return False
    ancestors = {ancestor.path for ancestor in breakage.obj.mro()}
    return all(base.canonical_path in ancestors for base in breakage.old_value)


old, new = (
    griffe.load("fencepost", search_paths=[path], allow_inspection=False, resolve_aliases=True)
    for path in sys.argv[1:]
)
changes = griffe.find_breaking_changes(old, new)
breakages = [each for each in changes if not (is_default_ttl(each) or is_indirect_base(each))]
for breakage in breakages:
    print(breakage.explain())
sys.exit(bool(breakages))
