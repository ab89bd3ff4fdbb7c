"""The tables of the scenario and of the tests in Django."""

from django.db import models


class Account(models.Model):
    id = models.BigIntegerField(primary_key=True)
    balance = models.BigIntegerField()

    class Meta:
        app_label = "bank"
        db_table = "accounts"


class Entry(models.Model):
    id = models.BigIntegerField(primary_key=True)

    class Meta:
        app_label = "bank"
        db_table = "entries"
