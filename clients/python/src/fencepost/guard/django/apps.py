"""The app has no model, so that `makemigrations` and `flush` do not see the table of marks."""

from django.apps import AppConfig


class FencepostConfig(AppConfig):
    name = "fencepost.guard.django"
    label = "fencepost"
