"""The code of tools/publish: `command` runs the steps, and each registry has a module."""
