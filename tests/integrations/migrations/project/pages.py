"""The recipes for Django. test_django.py runs each `try_` function in the project's shell."""

import re
from contextlib import suppress

import pytest
from bank.models import Account
from django.contrib import admin
from django.contrib.auth.models import User
from django.db import DatabaseError, transaction
from django.test import Client
from django.urls import path
from fencepost.testing import MemoryCluster

from support import RECIPES, recipe, script, sql

recipes = {"__name__": __name__}
exec((RECIPES / "django_bank.py").read_text() + recipe("def unfenced", "docs/reference/orms.md"), recipes)
recipes["client"] = MemoryCluster.isolated().client()
urlpatterns = [path("", admin.site.urls)]


def refused():
    return pytest.raises(DatabaseError, match="write without a fence")


def try_admin():
    browser, login, page = Client(), {"username": "ann", "password": "test"}, "/bank/account/1/change/"
    User.objects.create_superuser(**login)
    sql(script(table="auth_user", resource="users/{id}"))
    with refused():
        browser.post("/login/", login)
    sql(script("--exempt-columns=last_login", table="auth_user", resource="users/{id}") + script("--exempt-inserts"))
    assert browser.post("/login/", login).status_code == 302

    def form(url, balance):
        return {"seen": re.search(r'name="seen" value="(\w+)"', browser.get(url).text)[1], "balance": balance}

    browser.post("/bank/account/add/", form("/bank/account/add/", 1))
    stale = form(page, 2)
    assert browser.post(page, form(page, 3)).status_code == 302
    assert "has changed" in browser.post(page, stale).text
    assert Account.objects.get().balance == 3
    browser.post("/bank/account/1/delete/", {"post": "yes"})
    assert not Account.objects.exists()


def try_order():
    sql(script(table="bank_order", resource="orders/{id}") + script(table="bank_line", resource="orders/{order_id}"))
    order = recipes["create_order"](["tea", "milk"])
    with refused():
        order.line_set.create(product="late")
    assert order.line_set.count() == 2


def try_unfenced():
    for balance in (1, None):  # NULL ends the block with an error.
        with transaction.atomic():
            with suppress(DatabaseError), recipes["unfenced"]():
                Account.objects.create(balance=balance)
            with refused(), transaction.atomic():
                Account.objects.create(balance=2)
    assert Account.objects.get().balance == 1
