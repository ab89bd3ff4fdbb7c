"""The resources of a shared lock. Their names are the same in all languages and versions."""

from . import _validate

# This can never rise: an older exclusive holder would not fence the new slots.
_SLOTS = 256
_NAME_CHARS_MAX = _validate.RESOURCE_CHARS_MAX - len(f"/shared/{_SLOTS - 1}")


class SharedNames:
    def __init__(self, name: str) -> None:
        self.name = _validate.name("resource", name, _NAME_CHARS_MAX)
        self.prefix = f"{name}/"
        self.exclusive = f"{name}/exclusive"
        self.slot_prefix = f"{name}/shared/"
        self.slots = [f"{self.slot_prefix}{n}" for n in range(_SLOTS)]

    def resources(self) -> list[str]:
        """Returns all resources, in the order in which guards raise their marks."""
        return sorted([self.exclusive, *self.slots])
