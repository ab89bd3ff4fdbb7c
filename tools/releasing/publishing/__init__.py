"""The code of deploy/publish: `command` runs the steps, and each registry has a module."""
