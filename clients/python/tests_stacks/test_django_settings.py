"""The app reads its setting at startup, so each case needs a new process."""

import os
import subprocess
import sys

import pytest

PROGRAM = """
import django
from django.conf import settings

apps = ["django.contrib.auth", "django.contrib.contenttypes", "fencepost.guard.django"]
settings.configure(INSTALLED_APPS=apps, **{options!r})
django.setup()
from django.contrib.auth.models import User

checks = [User.check_password, getattr(User, "acheck_password", User.check_password)]
print("patched:", *(hasattr(check, "__wrapped__") for check in checks))
"""


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, "patched: True True"),
        ({"FENCING_PATCH_CHECK_PASSWORD": True}, "patched: True True"),
        ({"FENCING_PATCH_CHECK_PASSWORD": False}, "patched: False False"),
        ({"FENCING_PATCH_CHECK_PASSWORD": "False"}, "must be True or False, not 'False'"),
    ],
)
def test_setting_controls_the_patch(options: dict[str, object], expected: str) -> None:
    command = [sys.executable, "-c", PROGRAM.format(options=options)]
    env = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    result = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
    assert expected in result.stdout + result.stderr
