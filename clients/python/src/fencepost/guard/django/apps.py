"""The app has no model, so that `makemigrations` and `flush` do not see the table of marks."""

from django.apps import AppConfig, apps

from ._rehash import allow_rehash


class FencepostConfig(AppConfig):
    name = "fencepost.guard.django"
    label = "fencepost"

    def ready(self) -> None:
        if apps.is_installed("django.contrib.auth"):
            from django.contrib.auth.base_user import AbstractBaseUser

            allow_rehash(AbstractBaseUser)
