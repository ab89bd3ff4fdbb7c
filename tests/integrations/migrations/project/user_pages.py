"""The writes of django.contrib.auth to protected users. test_django.py runs each `try_` function in the project's shell."""

import pickle
import re
from contextlib import nullcontext
from itertools import product
from unittest import mock

import django_bank
import django_users
import pytest
from asgiref.sync import async_to_sync
from browser import Page, clerk, holder
from django.conf import settings
from django.contrib import admin
from django.contrib.auth import authenticate
from django.contrib.auth.hashers import PBKDF2PasswordHasher, get_hasher, make_password
from django.contrib.auth.models import Group, User
from django.contrib.auth.tokens import default_token_generator
from django.core.management import call_command
from django.db import DatabaseError, connection, transaction
from django.db.models.signals import post_save
from django.test import Client
from django.test.utils import CaptureQueriesContext
from django.urls import include, path
from django.utils.http import urlsafe_base64_encode
from fencepost.guard.django import raise_mark

from support import RECIPES, script, sql

PBKDF2PasswordHasher.iterations = 2
OUTDATED = get_hasher().encode("secret", get_hasher().salt(), 1)

settings.ROOT_URLCONF = __name__
urlpatterns = [*django_users.urlpatterns, path("admin/", admin.site.urls), path("accounts/", include("django.contrib.auth.urls"))]

manual = (RECIPES / "../../docs/guards/required-fence-recipes.md").read_text()
sql(script(*re.search(r"'users/\{id\}' (.*?)`", manual)[1].split(), table="auth_user", resource="users/{id}"))
sql(script(table="auth_user_groups", resource="users/{user_id}"))
User.objects.create(username="ann", password=OUTDATED, is_staff=True)


def ann():
    return User.objects.get(pk=1)


def change(**values):
    with holder("users/1"):
        User.objects.filter(pk=1).update(**values)


def refused():
    return pytest.raises(DatabaseError, match="write without a fence")


def try_rehash():
    def log_in():
        browser = Client()
        Page(browser, "/admin/login/").save({"username": "ann", "password": "secret"})
        return browser.get("/accounts/password_change/").status_code == 200  # The session has the new hash.

    other = User.objects.create(username="bob", password=OUTDATED)
    checks = [log_in, lambda: authenticate(username="ann", password="secret")]
    if hasattr(User, "acheck_password"):
        checks.append(lambda: async_to_sync(ann().acheck_password)("secret"))
    for check in checks:
        for block in (nullcontext, transaction.atomic, lambda: holder("users/1"), lambda: holder("accounts/1")):
            change(password=OUTDATED)
            with block():
                assert not ann().check_password("wrong")
                assert ann().password == OUTDATED
                assert check()
                with refused(), transaction.atomic():
                    User.objects.filter(pk=other.pk).update(password="")
            assert not get_hasher().must_update(ann().password)

    user = ann()
    assert user.check_password("secret")
    user.set_password("other")
    with refused():
        user.save(update_fields=["password"])
    with refused(), mock.patch("getpass.getpass", return_value="other"):
        call_command("changepassword", "ann")


def try_rehash_after_a_change():
    user = ann()
    change(password="!locked")
    assert user.check_password("secret")
    assert (ann().password, user.password) == ("!locked", OUTDATED)

    change(password=OUTDATED)
    connection.cursor().execute(f"ALTER TABLE auth_user ADD CHECK (password = '{OUTDATED}')")
    with pytest.raises(DatabaseError, match="check constraint"):
        ann().check_password("secret")


def try_rehash_with_own_save():
    class FencedUser(User):
        class Meta:
            proxy, app_label = True, "bank"

        def save(self, **kwargs):
            with django_bank.client.hold("users/1") as lease, transaction.atomic(savepoint=False):
                raise_mark(lease)
                super().save(**kwargs)

    class DurableUser(User):
        class Meta:
            proxy, app_label = True, "bank"

        def save(self, **kwargs):
            with transaction.atomic(durable=True), holder("users/1"):
                super().save(**kwargs)

    for model, block in [(FencedUser, nullcontext), (FencedUser, transaction.atomic), (DurableUser, nullcontext)]:
        change(password=OUTDATED)
        with block():
            assert model.objects.get().check_password("secret")
        assert ann().password != OUTDATED

    # The refusal of another write stays an error.
    change(password=OUTDATED)
    sql(script("--exempt-columns", "password", table="auth_user", resource="users/{id}"))
    group = Group.objects.create(name="auditors")
    post_save.connect(lambda instance, **_: instance.groups.add(group), User, weak=False)
    with refused():
        ann().check_password("secret")


def try_login_without_a_fence():
    class CachedUser(User):
        class Meta:
            proxy, app_label = True, "bank"

        def set_password(self, raw_password):
            super().set_password(raw_password)
            pickle.dumps(self)  # This fails if `save` is replaced on the instance.

    def observe(check, stored, password, block):
        User.objects.update(password=stored)
        user = CachedUser.objects.get()
        with block(), CaptureQueriesContext(connection) as queries:
            is_correct = check(user, password)
        verbs = [query["sql"].split()[0] for query in queries if stored != OUTDATED or "pg_trigger" not in query["sql"]]
        return is_correct, verbs, ann().password == stored

    sql(script("--undo", table="auth_user", resource="users/{id}"))
    pairs = [(User.check_password, User.check_password.__wrapped__)]
    if hasattr(User, "acheck_password"):
        pairs.append((async_to_sync(User.acheck_password), async_to_sync(User.acheck_password.__wrapped__)))
    hashes = [OUTDATED, make_password("secret"), "!locked", ""]
    for patched, original in pairs:
        for case in product(hashes, ["secret", "wrong", None], [nullcontext, transaction.atomic]):
            assert observe(patched, *case) == observe(original, *case), case


def try_user_admin():
    browser, group = clerk(), Group.objects.create(name="auditors")
    page = Page(browser, "/admin/auth/user/1/change/")
    with holder("users/1"):
        ann().groups.add(group)
    page.assert_refused({"first_name": "Ann"})
    Page(browser, page.url).save({"first_name": "Ann"})
    assert (ann().first_name, ann().groups.get()) == ("Ann", group)

    Page(browser, "/admin/auth/user/add/").save(
        {"username": "bob", "password1": "x", "password2": "x", "usable_password": "true"}
    )
    assert authenticate(username="bob", password="x")
    browser.post("/admin/auth/user/1/delete/", {"post": "yes"})
    assert not User.objects.filter(pk=1).exists()


def try_password_pages():
    own, stranger, hold_all = Client(), Client(), django_bank.client.hold_all
    own.force_login(ann())

    def check(browser, url, old, new):
        def after_another_holder(*args, **kwargs):
            change(last_name=new)
            return hold_all(*args, **kwargs)

        fields = dict.fromkeys(["password1", "password2", "new_password1", "new_password2"], new)
        with mock.patch.object(django_bank.client, "hold_all", after_another_holder):
            Page(browser, url).save(fields | {"old_password": old, "usable_password": "true"})
        assert ann().check_password(new)
        assert ann().last_name == new

    check(own, "/accounts/password_change/", "secret", "first")
    check(own, "/admin/password_change/", "first", "second")
    check(clerk(), "/admin/auth/user/1/password/", "", "third")
    link = f"/accounts/reset/{urlsafe_base64_encode(b'1')}/{default_token_generator.make_token(ann())}/"
    form = stranger.get(link).url
    check(stranger, form, "", "fourth")
    with holder("users/1"):  # A used link does not wait for the lock.
        assert b"unsuccessful" in stranger.post(form, {"new_password1": "x", "new_password2": "x"}).content
