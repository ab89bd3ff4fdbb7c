"""The recipe's admin, while holders write. test_django.py runs each `try_` function in the project's shell."""

import uuid

import pytest
from bank.models import Account
from browser import Page, clerk, holder
from django import forms
from django.conf import settings
from django.contrib import admin
from django.contrib.auth.models import Permission, User
from django.contrib.contenttypes.admin import GenericTabularInline
from django.contrib.contenttypes.fields import GenericForeignKey
from django.contrib.contenttypes.models import ContentType
from django.core.exceptions import ImproperlyConfigured
from django.db import connection, models
from django.urls import path
from django_bank import AccountAdmin, AccountForm, FencedAdmin

from support import script, sql


class Model(models.Model):
    class Meta:
        abstract, app_label = True, "bank"


class Tag(Model):
    def __str__(self):
        return "All tags look the same."


class Card(Model):
    account = models.ForeignKey(Account, models.CASCADE)
    credit = models.IntegerField()
    serial = models.UUIDField(default=uuid.uuid4)
    number = models.UUIDField(default=uuid.uuid4, unique=True, editable=False)
    tags = models.ManyToManyField(Tag, blank=True)


class Payment(Model):
    card = models.ForeignKey(Card, models.CASCADE, to_field="number")


class Overdraft(Model):
    account = models.OneToOneField(Account, models.CASCADE, primary_key=True)
    amount = models.IntegerField()


class Note(Model):
    content_type = models.ForeignKey(ContentType, models.CASCADE)
    object_id = models.IntegerField()
    subject = GenericForeignKey()
    text = models.CharField(max_length=20)


class Cards(admin.TabularInline):
    model, extra = Card, 1


class Overdrafts(admin.StackedInline):
    model, fields = Overdraft, ("amount",)


class Notes(GenericTabularInline):
    model, extra = Note, 0


@admin.register(Card)
class CardAdmin(FencedAdmin):
    class Form(forms.ModelForm):
        def clean(self):
            return self.cleaned_data

    resource, form = "accounts/{account_id}", Form
    fieldsets = (("Card", {"fields": ["credit", "tags"]}),)


@admin.action(location=list(admin.ActionLocation))
def double(_admin, _request, queryset):
    for account in queryset:
        account.balance *= 2
        account.save()


admin.site.register(Payment)
AccountAdmin.inlines, AccountAdmin.actions, AccountAdmin.save_as = [Cards, Overdrafts, Notes], [double], True
AccountAdmin.list_display, AccountAdmin.list_editable, AccountAdmin.ordering = ["id", "balance"], ["balance"], ["id"]
settings.ROOT_URLCONF, urlpatterns = __name__, [path("", admin.site.urls)]
ACCOUNT, LIST = "/bank/account/1/change/", "/bank/account/"

with connection.schema_editor() as editor:
    for model in (Tag, Card, Payment, Overdraft, Note):
        editor.create_model(model)
sql(script("--exempt-inserts"))
account = Account.objects.create(balance=1)
tags = [Tag.objects.create() for _ in range(3)]
card = Card.objects.create(account=account, credit=0)
card.tags.set(tags[:2])
Overdraft.objects.create(account=account, amount=0)
Note.objects.create(subject=account, text="old")
for table in ("bank_card", "bank_overdraft"):
    sql(script(table=table, resource="accounts/{account_id}"))
browser = clerk()


def column(model, name):
    return list(model.objects.order_by("pk").values_list(name, flat=True))


def try_inlines():
    for change, edit in [
        (lambda: Card.objects.update(credit=77), {}),
        (lambda: Card.objects.update(credit=78), {"card_set-0-DELETE": "on"}),
        (lambda: card.tags.set(tags[1:]), {}),
        (lambda: Overdraft.objects.update(amount=5), {"card_set-1-credit": 1}),
        (lambda: Note.objects.update(text="new"), {}),
        (lambda: Note.objects.all().delete(), {}),
    ]:
        page = Page(browser, ACCOUNT)
        with holder("accounts/1"):
            change()
        page.assert_refused({"balance": 2} | edit)
    assert (column(Account, "balance"), column(Card, "credit"), column(Overdraft, "amount")) == ([1], [78], [5])
    assert set(card.tags.all()) == set(tags[1:])

    # A row that the page does not show is in no danger.
    page = Page(browser, ACCOUNT)
    with holder("accounts/1"):
        Card.objects.create(account=account, credit=2)
    page.save({"balance": 2, "card_set-0-DELETE": "on", "card_set-1-credit": 3, "overdraft-0-amount": 6})
    assert (column(Account, "balance"), column(Card, "credit"), column(Overdraft, "amount")) == ([2], [2, 3], [6])

    Cards.form = AccountForm
    Page(browser, "/bank/account/01/change/").save({"card_set-0-credit": 4})
    assert column(Card, "credit") == [4, 3]

    with holder("accounts/1"):
        Overdraft.objects.all().delete()
    page = Page(browser, ACCOUNT)
    with holder("accounts/1"):
        Overdraft.objects.create(account=account, amount=7)
    assert page.post({"overdraft-0-amount": 8}).status_code == 200
    assert column(Overdraft, "amount") == [7]


def try_new_account():
    Page(browser, "/bank/account/add/").save({"balance": 2, "card_set-0-credit": 5})
    Page(browser, "/bank/account/2/change/").save({"_saveasnew": "", "balance": 3})
    assert (column(Account, "balance"), column(Card, "account_id")) == ([1, 2, 3], [1, 2, 3])


def try_list_editable():
    Account.objects.bulk_create(Account(balance=1) for _ in range(69))  # More than one hold_all takes.
    page = Page(browser, LIST)
    with holder("accounts/70"):
        Account.objects.filter(pk=70).update(balance=77)
    page.assert_refused({"form-0-balance": 2})
    Page(browser, LIST).save({"form-0-balance": 3, "form-8-balance": 3})
    assert column(Account, "balance") == [3, *[1] * 7, 3, *[1] * 60, 77]


def try_actions():
    Account.objects.bulk_create(Account(balance=1) for _ in range(2))
    page = Page(browser, LIST)
    with holder("accounts/1"):
        Account.objects.filter(pk=1).update(balance=5)
    with holder("accounts/3"):  # It is not selected, so the action does not wait for it.
        page.save({"action": "double", "index": 0, "_selected_action": [1, 2]})
    page.save({"action": "double", "index": 0, "_selected_action": [1], "select_across": 1})
    Page(browser, "/bank/account/3/change/").save({"CHANGE_FORM-action": "double", "index": 0})
    assert column(Account, "balance") == [20, 4, 4]
    browser.post(LIST, {"action": "delete_selected", "_selected_action": [1, 2], "post": "yes"})
    assert (column(Account, "pk"), column(Card, "pk")) == ([3], [])


def try_popup():
    url = f"/bank/card/{card.number}/%s/?_to_field=number&_popup=1"
    Page(browser, url % "change").post({"credit": 2})
    assert column(Card, "credit") == [2]
    assert browser.post("/bank/card/1/change/?_to_field=absent").status_code == 400
    Page(browser, url % "delete").post({})
    assert column(Card, "credit") == []


def try_own_options():
    page = Page(browser, "/bank/card/1/change/")
    with holder("accounts/1"):
        card.tags.set(tags[1:])
    page.assert_refused({"credit": 1})
    Page(browser, page.url).save({"credit": 2})
    assert (column(Card, "credit"), set(card.tags.all())) == ([2], set(tags[1:]))

    Cards.has_change_permission = lambda *_: False
    Page(browser, ACCOUNT).save({"balance": 2})

    AccountAdmin.get_formsets_with_inlines = admin.ModelAdmin.get_formsets_with_inlines
    with pytest.raises(ImproperlyConfigured, match="must call super"):
        Page(browser, ACCOUNT).post({"balance": 3})
    assert column(Account, "balance") == [2]

    User.objects.update(is_superuser=False)
    User.objects.get().user_permissions.add(Permission.objects.get(codename="view_account"))
    assert "balance" not in Page(browser, ACCOUNT).values
