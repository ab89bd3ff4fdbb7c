import pgtrigger
from django.db import models


class Account(models.Model):
    id = models.AutoField(primary_key=True)
    balance = models.IntegerField()

    class Meta:
        db_table = "accounts"
        triggers = (pgtrigger.Protect(name="no_debt", operation=pgtrigger.Update, condition=pgtrigger.Q(new__balance__lt=0)),)


class Order(models.Model):
    id = models.UUIDField(primary_key=True)


class Line(models.Model):
    order = models.ForeignKey(Order, models.CASCADE)
    product = models.TextField()
