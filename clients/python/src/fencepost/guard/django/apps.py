"""The app has no model, so that `makemigrations` and `flush` do not see the table of marks."""

from django.apps import AppConfig, apps
from django.conf import settings

from ..._errors import InvalidArgumentError
from ._rehash import allow_rehash

_SETTING = "FENCING_PATCH_CHECK_PASSWORD"


class FencepostConfig(AppConfig):
    name = "fencepost.guard.django"
    label = "fencepost"

    def ready(self) -> None:
        should_patch = getattr(settings, _SETTING, True)
        if not isinstance(should_patch, bool):  # The text "False" would count as true.
            raise InvalidArgumentError(_SETTING, f"must be True or False, not {should_patch!r}")
        if should_patch and apps.is_installed("django.contrib.auth"):
            from django.contrib.auth.base_user import AbstractBaseUser

            allow_rehash(AbstractBaseUser)
