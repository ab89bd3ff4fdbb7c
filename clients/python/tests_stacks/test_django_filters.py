"""The guard keeps every filter with which a program has loaded something before the fence."""

import pytest
from django.db import connection, models
from django.db.models import FilteredRelation, Prefetch, Q
from support import fence, only

from fencepost.guard.django import fenced

pytestmark = [only("sqlite"), pytest.mark.usefixtures("django_databases")]


class Expired(models.Manager):
    def get_queryset(self):
        return super().get_queryset().filter(status="expired")


class Customer(models.Model):
    name = models.TextField(default="")
    visits = models.IntegerField(default=0)

    class Meta:
        app_label = "filters"


class Purchase(models.Model):
    customer = models.ForeignKey(Customer, models.CASCADE, related_name="purchases")
    status = models.TextField()
    objects = models.Manager()
    expired = Expired()

    class Meta:
        app_label = "filters"


@pytest.fixture(autouse=True)
def shop(django_databases):
    # Django finds reverse relations only in an installed app.
    relation = Purchase._meta.get_field("customer")
    vars(Customer._meta)["_relation_tree"] = [relation]
    with connection.schema_editor() as editor:
        editor.create_model(Customer)
        editor.create_model(Purchase)
    customer = Customer.objects.create()
    for status in "expired", "paid":
        customer.purchases.create(status=status)


def prefetched(**options):
    return Customer.objects.prefetch_related(
        Prefetch("purchases", Purchase.expired.all(), **options)
    ).get()


def joined():
    old = FilteredRelation("purchases", condition=Q(purchases__status="expired"))
    return Customer.objects.annotate(old=old).select_related("old").get()


# How a program loads its customer, and how it then finds the expired purchases.
FILTERS = {
    "Prefetch": (prefetched, lambda customer: customer.purchases.all()),
    "to_attr": (lambda: prefetched(to_attr="old"), lambda customer: customer.old),
    "FilteredRelation": (joined, lambda customer: [customer.old]),
    "manager": (Customer.objects.get, lambda customer: customer.purchases(manager="expired").all()),
}


@pytest.mark.parametrize("way", FILTERS)
def test_job_deletes_only_the_rows_that_it_has_chosen(way):
    load, expired_of = FILTERS[way]
    customer = load()
    with fenced(fence(5)):
        customer.visits += 1
        customer.save()  # The guard reads the row.
        for purchase in expired_of(customer):
            purchase.save()
            purchase.delete()
    assert [*Purchase.objects.values_list("status", flat=True)] == ["paid"]


def test_bulk_update_keeps_the_filter_of_its_manager():
    purchases = [*Purchase.objects.all()]
    for purchase in purchases:
        purchase.status = "archived"
    with fenced(fence(5)):
        assert Purchase.expired.bulk_update(purchases, ["status"]) == 1
    assert sorted(Purchase.objects.values_list("status", flat=True)) == ["archived", "paid"]


@pytest.mark.parametrize(("method", "name"), [("only", "visits"), ("defer", "name")])
def test_deferred_field_is_neither_loaded_nor_written(method, name):
    customer = getattr(Customer.objects, method)(name).get()
    Customer.objects.update(name="new")
    with fenced(fence(5)):
        customer.visits += 1
        customer.save()
    assert customer.get_deferred_fields() == {"name"}
    assert Customer.objects.values_list("name", "visits").get() == ("new", 1)
