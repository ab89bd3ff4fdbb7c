"""Instances that were loaded before the fence."""

import copy
import datetime
import json
import pickle
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from decimal import Decimal
from typing import Any
from unittest.mock import Mock

import pytest
from django.apps import apps
from django.contrib.postgres.fields import ArrayField
from django.db import DatabaseError, connection, models, transaction
from django.db.models import F, signals
from django.test import override_settings
from django.test.utils import CaptureQueriesContext
from models import Account
from support import Database, example, fence, only

from fencepost.guard import TransactionError
from fencepost.guard.django import _loads, fenced, raise_mark

pytestmark = pytest.mark.usefixtures("django_databases")


def model(name: str, base: type = models.Model, fields: Any = (), **meta: object) -> Any:
    options = type("Meta", (), {"app_label": "instances", **meta})
    return type(name, (base,), {"__module__": __name__, "Meta": options, **dict(fields)})


def own_from_db(cls: Any, /, db: str, field_names: Any, values: Any, **_: object) -> Any:
    instance = cls(*values)
    instance._state.adding, instance._state.db = False, db
    return instance


class ListField(models.TextField):
    def from_db_value(self, value: str, *_: object) -> list[str]:
        return (value or "").split()

    def get_prep_value(self, value: Any) -> str:
        return " ".join(value)


pages: dict[str, Any] = {"models": models}
exec(example("class MarkField"), pages)

Overriding = model("Overriding", Account, {"from_db": classmethod(own_from_db)}, proxy=True)
Profile = model(
    "Profile",
    fields={
        "id": models.UUIDField(primary_key=True, default=uuid.uuid4),
        "count": models.IntegerField(default=0),
        "data": models.JSONField(default=dict),
        "words": ListField(default=list),
        "price": models.DecimalField(max_digits=9, decimal_places=2, default=0),
        "day": models.DateField(null=True),
        "blob": models.BinaryField(default=b"x"),
        "file": models.FileField(),
        "photo": models.FileField(null=True),
        "address": models.GenericIPAddressField(null=True),
        "status": models.CharField(max_length=20, default="new"),
        "changed": models.DateTimeField(auto_now=True),
        "mark": pages["MarkField"](default=0),
        "parent": models.ForeignKey("self", models.CASCADE, null=True),
    },
)
Child = model("Child", Profile, {"extra": models.IntegerField(default=0)})


@pytest.fixture
def profiles(django_databases: None) -> Iterator[None]:
    with connection.schema_editor() as editor:
        editor.create_model(Profile)
        editor.create_model(Child)
    with override_settings(USE_TZ=False):
        yield


@pytest.fixture(autouse=True)
def unpickling(monkeypatch: pytest.MonkeyPatch) -> None:
    """Django finds the class of a copy only in an installed app."""
    monkeypatch.setattr(apps, "get_model", apps.get_registered_model)


def load() -> Any:
    return Account.objects.get(pk=1)


def in_earlier_block(action: Callable[[Any], object]) -> Any:
    account = load()
    with fenced(fence(5)):
        action(account)
    return account


def with_deferred_field() -> Any:
    account = Account.objects.only("id").get(pk=1)
    assert account.balance == 0
    return account


def created(create: Callable[[Any], object]) -> Any:
    Account.objects.filter(pk=1).delete()
    create(account := Account(id=1, balance=0))
    return account


SOURCES: dict[str, Callable[[], Any]] = {
    "get": load,
    "raw": lambda: Account.objects.raw("SELECT balance, id FROM accounts WHERE id = 1")[0],
    "deferred": with_deferred_field,
    "pickled": lambda: pickle.loads(pickle.dumps(load())),
    "copied": lambda: copy.deepcopy(load()),
    "own from_db": lambda: Overriding.objects.get(pk=1),
    "refreshed": lambda: in_earlier_block(lambda account: account.refresh_from_db()),
    "saved": lambda: in_earlier_block(lambda account: account.save()),
    "created": lambda: created(lambda account: account.save()),
    "bulk_create": lambda: created(lambda account: Account.objects.bulk_create([account])),
}
WRITES: dict[str, Callable[[Any], object]] = {
    "save": lambda account: account.save(),
    "update_fields": lambda account: account.save(update_fields=["balance"]),
    "bulk_update": lambda account: Account.objects.bulk_update(iter([account]), ["balance"]),
}


def deposit(account: Any, write: str = "save") -> None:
    account.balance += 10
    WRITES[write](account)


def selects(action: Callable[[], object]) -> int:
    with CaptureQueriesContext(connection) as queries:
        action()
    return sum(query["sql"].startswith("SELECT") for query in queries)


@only("sqlite")
@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize("is_outdated", [False, True])
def test_only_an_outdated_instance_is_refused(db: Database, source: str, is_outdated: bool) -> None:
    account = SOURCES[source]()
    if is_outdated:
        db.deposit(fence(5))
        advice = r"`balance`.*own bulk update.*recomputed value.*reload.*`QuerySet.update`$"
        with pytest.raises(TransactionError, match=advice), fenced(fence(6)):
            deposit(account)
    else:
        with fenced(fence(6)):
            deposit(account)
    assert db.balance() == 10


@pytest.mark.parametrize("write", WRITES)
def test_refused_write_succeeds_after_a_refresh(db: Database, write: str) -> None:
    account = load()
    db.deposit(fence(5))
    with transaction.atomic():
        raise_mark(fence(6))
        with pytest.raises(TransactionError, match="newer value"):
            deposit(account, write)
        account.refresh_from_db()
        assert selects(lambda: deposit(account, write)) == 0
    for token in (7, 8):
        with fenced(fence(token)):
            assert selects(lambda: deposit(account, write)) == 1
            assert selects(lambda: deposit(account, write)) == 0
    assert db.balance() == 60


@only("sqlite")
def test_upsert_of_an_outdated_instance_is_refused(db: Database) -> None:
    account = load()
    db.deposit(fence(5))
    with pytest.raises(TransactionError, match="newer value"), fenced(fence(6)):
        Account.objects.bulk_create(
            [account], update_conflicts=True, update_fields=["balance"], unique_fields=["id"]
        )


@only("sqlite")
@pytest.mark.parametrize("source", ["get", "deferred", "own from_db", "created", "bulk_create"])
def test_instance_from_inside_the_block_costs_no_query(source: str) -> None:
    with fenced(fence(5)):
        account = SOURCES[source]()
        with fenced(fence(5)):
            assert selects(lambda: deposit(account)) == 0


@only("postgresql")
def test_instance_from_before_an_inner_lock_is_refused(db: Database) -> None:
    with fenced(fence(5, "outer")):
        account = load()
        db.deposit(fence(5))
        with pytest.raises(TransactionError, match="newer value"), fenced(fence(6)):
            deposit(account)


@only("postgresql")
@pytest.mark.parametrize("queries", [0, 1, 100])
@pytest.mark.parametrize("source", ["all", "raw", "own from_db"])
def test_row_that_an_iterator_has_fetched_before_the_fence_is_refused(
    db: Database, queries: int, source: str
) -> None:
    kind = Overriding if source == "own from_db" else Account
    query = kind.objects.order_by("-id")
    accounts = (kind.objects.raw(str(query.query)) if source == "raw" else query).iterator()
    next(accounts)
    db.deposit(fence(5))
    with fenced(fence(6)):
        for _ in range(queries):
            kind.objects.get(pk=1)
        with pytest.raises(TransactionError, match="newer value"):
            deposit(*accounts)


@only("sqlite")
def test_finished_and_abandoned_queries_leave_nothing_behind() -> None:
    load()
    before = len(_loads._loads)
    for _ in range(10):
        load()
        next(Account.objects.iterator())
    assert len(_loads._loads) == before


@only("sqlite")
@pytest.mark.usefixtures("profiles")
@pytest.mark.parametrize("is_outdated", [False, True])
@pytest.mark.parametrize("source", ["loaded", "created", "deferred"])
def test_parent_of_a_child_is_checked_like_the_child(source: str, is_outdated: bool) -> None:
    child = Child.objects.create()
    if source != "created":
        child = Child.objects.defer(*["count"] * (source == "deferred")).get()
    early = child.profile_ptr if source == "deferred" else None
    Profile.objects.update(count=10 * is_outdated)
    refusal = pytest.raises(TransactionError, match="`count`")
    with refusal if is_outdated else nullcontext(), fenced(fence(5)):
        parent = early or child.profile_ptr
        parent.count += 1
        parent.save()
    assert Profile.objects.get().count == (10 if is_outdated else 1)


@only("sqlite")
@pytest.mark.usefixtures("profiles")
def test_parent_of_a_child_from_inside_the_block_costs_no_query() -> None:
    Child.objects.create()
    with fenced(fence(5)):
        assert selects(Child.objects.get().profile_ptr.save) == 0


@only("sqlite")
@pytest.mark.usefixtures("profiles")
def test_related_row_that_an_iterator_has_fetched_before_the_fence_is_refused() -> None:
    Profile.objects.create(count=1, parent=Profile.objects.create())
    profiles = Profile.objects.select_related("parent").order_by("count").iterator()
    assert next(profiles).parent is None
    Profile.objects.update(count=7)
    with pytest.raises(TransactionError, match="`count`"), fenced(fence(5)):
        next(profiles).parent.save()


@only("sqlite")
def test_deleted_row_is_not_created_again(db: Database) -> None:
    account = load()
    db.run("DELETE FROM accounts")
    with pytest.raises(TransactionError, match=r"deleted.*new instance"), fenced(fence(5)):
        account.save()


@only("sqlite")
def test_write_that_cannot_insert_treats_a_deleted_row_as_django_does(db: Database) -> None:
    first, second = Account.objects.order_by("id")
    db.run("DELETE FROM accounts WHERE id = 2")
    first.balance = second.balance = 7
    with fenced(fence(5)):
        assert Account.objects.bulk_update([first, second], ["balance"]) == 1
        with pytest.raises(TransactionError, match="deleted"):
            second.save()
    with pytest.raises(DatabaseError, match="did not affect"), fenced(fence(5)):
        second.save(update_fields=["balance"])
    assert db.run("SELECT balance FROM accounts") == [7]


@only("sqlite")
@pytest.mark.parametrize("is_fenced", [False, True])
def test_receiver_that_precedes_the_guard_may_save_again(db: Database, is_fenced: bool) -> None:
    def add_bonus(instance: Any, **_: object) -> None:
        if instance.balance == 10:
            with fenced(fence(5)):
                deposit(instance)

    account = load()
    with ExitStack() as scopes:
        signals.post_save.connect(add_bonus, Account)
        scopes.callback(signals.post_save.disconnect, add_bonus, Account)
        signals.post_save.receivers.reverse()  # As if it had been connected before the import.
        scopes.callback(signals.post_save.receivers.reverse)
        if is_fenced:
            scopes.enter_context(fenced(fence(5)))
        deposit(account)
    assert db.balance() == 20


@only("sqlite")
def test_writes_that_rely_on_no_old_value_are_accepted(db: Database, other: Database) -> None:
    expression, clone, unfenced = load(), load(), load()
    deferred, foreign = Account.objects.only("id").get(pk=1), Account.objects.using("other")[0]
    db.deposit(fence(5))
    with fenced(fence(6)):
        expression.balance = F("balance") + 1
        assert selects(expression.save) == 0
        clone.pk = 3
        clone.save()
        deferred.balance = 7
        deferred.save()
        Account(id=1, balance=8).save()
        foreign.save(using="default")
    deposit(unfenced)
    assert db.run("SELECT balance FROM accounts ORDER BY id") == [10, 0, 0]


@only("sqlite")
def test_instance_can_be_saved_after_a_rollback(db: Database) -> None:
    account = load()
    for _ in range(2):
        with suppress(KeyError), fenced(fence(5)):
            deposit(account)
            deposit(account)
            raise KeyError
    with fenced(fence(5)):
        account.balance = 1
        account.save()
    db.run("UPDATE accounts SET balance = 0")
    with pytest.raises(TransactionError, match="newer value"), fenced(fence(6)):
        deposit(account)


@contextmanager
def undone(block: Any) -> Iterator[None]:
    with suppress(KeyError), block:
        yield
        raise KeyError


@contextmanager
def undone_savepoint(block: Any) -> Iterator[None]:
    with block, undone(transaction.atomic()), transaction.atomic():
        yield


@contextmanager
def undone_by_hand() -> Iterator[None]:
    with transaction.atomic():
        sid: Any = connection.savepoint()
        yield
        transaction.savepoint_rollback(sid)


@contextmanager
def undone_by_close() -> Iterator[None]:
    with transaction.atomic():
        yield
        connection.close()


ROLLBACKS: dict[str, Callable[[], Any]] = {
    "fenced": lambda: undone(fenced(fence(5))),
    "atomic": lambda: undone(transaction.atomic()),
    "savepoint in fenced": lambda: undone_savepoint(fenced(fence(5))),
    "savepoint in atomic": lambda: undone_savepoint(transaction.atomic()),
    "savepoint by hand": undone_by_hand,
    "close": undone_by_close,
}


@pytest.mark.parametrize("rollback", ROLLBACKS)
@pytest.mark.parametrize("is_outdated", [False, True])
def test_retry_after_a_rollback_is_refused_only_after_another_write(
    db: Database, rollback: str, is_outdated: bool
) -> None:
    account, new = load(), Account(id=3, balance=0)
    with ROLLBACKS[rollback]():
        deposit(account)
        new.save()
    if is_outdated:
        db.deposit(fence(5))  # The column gets the same value as in the undone write.
        with pytest.raises(TransactionError, match="newer value"), fenced(fence(6)):
            account.save()
    else:
        with fenced(fence(6)):
            account.save()
            new.save()
        assert db.run("SELECT balance FROM accounts ORDER BY id") == [10, 0, 0]


@only("sqlite")
def test_writes_around_an_undone_savepoint_count(db: Database) -> None:
    account = load()
    with transaction.atomic():
        for _ in range(20):
            with transaction.atomic():
                deposit(account)
        with undone(transaction.atomic()):
            deposit(account)
    with fenced(fence(5)):
        with undone(transaction.atomic()):
            deposit(account)
        deposit(account)
    assert db.balance() == 230
    db.run("UPDATE accounts SET balance = 200")
    with pytest.raises(TransactionError, match="newer value"), fenced(fence(6)):
        deposit(account)


@only("sqlite")
def test_instance_that_was_cached_before_its_commit_is_accepted(db: Database) -> None:
    account = load()
    with fenced(fence(5)):
        deposit(account)
        cached = pickle.dumps(account)
    with fenced(fence(6)):
        deposit(pickle.loads(cached))
    assert db.balance() == 20


def through_another_instance(kind: Any, key: object, status: str) -> None:
    twin = kind.objects.get(pk=key)
    twin.status = status
    twin.save()


OWN_WRITES: dict[str, Callable[[Any, Any, str], object]] = {
    "pk": lambda kind, key, status: kind.objects.filter(pk=key, count=0).update(status=status),
    "in": lambda kind, key, status: kind.objects.filter(id__in=[str(key)]).update(status=status),
    "instance": through_another_instance,
}


@only("sqlite")
@pytest.mark.usefixtures("profiles")
@pytest.mark.parametrize("kind", [Profile, Child])
@pytest.mark.parametrize("write", OWN_WRITES)
def test_only_the_own_write_of_a_block_may_be_overwritten(kind: Any, write: str) -> None:
    own, other, undone_here = (kind.objects.create() for _ in range(3))
    kind.objects.exclude(pk=own.pk).update(status="running")
    own.status = other.status = undone_here.status = "done"
    with fenced(fence(5)):
        OWN_WRITES[write](kind, own.pk, "running")
        own.save()
        with undone(transaction.atomic()):
            OWN_WRITES[write](kind, undone_here.pk, "running")
        kind.objects.filter(pk=other.pk, count=1).update(status="running")
        kind.objects.bulk_update([kind.objects.get(pk=other.pk)], ["status"])
        for profile in other, undone_here:
            with pytest.raises(TransactionError, match="`status`, which has changed"):
                profile.save()
    assert kind.objects.get(status="done") == own


@only("sqlite")
@pytest.mark.usefixtures("profiles")
@pytest.mark.parametrize("write", OWN_WRITES)
def test_own_write_does_not_let_an_unchanged_field_through(write: str) -> None:
    profile = Profile.objects.create()
    with fenced(fence(5)):
        OWN_WRITES[write](Profile, profile.pk, "running")
        profile.count = 1
        with pytest.raises(TransactionError, match=r"`status`.*`update_fields`"):
            profile.save()
        profile.save(update_fields=["count"])
    assert Profile.objects.values_list("count", "status").get() == (1, "running")


@only("sqlite")
@pytest.mark.parametrize("is_outdated", [False, True])
def test_own_increment_must_match_the_instance(db: Database, is_outdated: bool) -> None:
    account = load()
    if is_outdated:
        db.deposit(fence(5))
    with fenced(fence(6)):
        Account.objects.filter(pk=1).update(balance=F("balance") + 1)
        account.balance += 1
        with pytest.raises(TransactionError) if is_outdated else nullcontext():
            account.save()
    assert db.balance() == (11 if is_outdated else 1)


@only("sqlite")
def test_own_write_of_a_number_does_not_hide_that_of_another_holder(db: Database) -> None:
    account = load()
    db.deposit(fence(5))
    with fenced(fence(6)):
        deposit(load())
        with pytest.raises(TransactionError, match="newer value"):
            deposit(account)


@only("sqlite")
@pytest.mark.usefixtures("profiles")
@pytest.mark.parametrize("kind", [Profile, Child])
@pytest.mark.parametrize("is_outdated", [False, True])
def test_update_that_a_receiver_mirrors_is_a_write_of_its_instance(
    kind: Any, is_outdated: bool
) -> None:
    def number(instance: Any, created: bool, **_: object) -> None:
        if created:
            instance.status = "numbered"
            Profile.objects.filter(pk=instance.pk).update(status=instance.status)

    with ExitStack() as scopes:
        signals.post_save.connect(number, kind)
        scopes.callback(signals.post_save.disconnect, number, kind)
        profile = kind.objects.create()
    if is_outdated:  # Two holders append the same text.
        profile.status += "!"
        Profile.objects.filter(pk=profile.pk).update(status=Profile.objects.get().status + "!")
    with pytest.raises(TransactionError) if is_outdated else nullcontext(), fenced(fence(5)):
        profile.save()


@only("sqlite")
def test_lease_may_replace_its_own_update(db: Database) -> None:
    with fenced(fence(5)):
        account = load()
    for progress in (50, 150):
        with fenced(fence(5)):
            Account.objects.update(balance=progress)
        with fenced(fence(5)):
            for wrong in (account.balance, progress):  # It is unchanged, or an equal increment.
                account.balance = wrong
                with pytest.raises(TransactionError, match="newer value"):
                    account.save()
            account.balance = progress + 50
            account.save()
    assert db.balance() == 200


@only("sqlite")
@pytest.mark.parametrize("doubt", ["rolled back", "loaded later", "another lock", "another token"])
def test_instance_that_the_same_marks_have_not_protected_is_refused(
    db: Database, doubt: str
) -> None:
    with undone(fenced(fence(5))) if doubt == "rolled back" else fenced(fence(5)):
        account = load()
    account = load() if doubt == "loaded later" else account
    db.run("UPDATE accounts SET balance = 7")
    others = {"another lock": [fence(5), fence(5, "more")], "another token": [fence(6)]}
    with (
        pytest.raises(TransactionError, match="newer value"),
        fenced(others.get(doubt, [fence(5)])),
    ):
        deposit(account)


@only("postgresql")
@pytest.mark.usefixtures("profiles")
def test_large_float_in_json_is_accepted() -> None:
    profile = Profile.objects.create(data={"large": 6.022e23})
    with fenced(fence(5)):
        profile.data["more"] = 1
        profile.save()
    assert Profile.objects.get().data["more"] == 1


def install_trigger(db: Database, status: str) -> None:
    """Sets the column `status` to an expression, in each UPDATE of `count`."""
    table = Profile._meta.db_table
    if db.dialect == "postgresql":
        body = f"BEGIN new.status = {status}; RETURN new; END"
        db.run(f"CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS '{body}'")
    event, action = {
        "postgresql": ("BEFORE UPDATE OF count", "EXECUTE FUNCTION f()"),
        "mysql": ("BEFORE UPDATE", f"SET new.status = {status}"),
        "sqlite": (
            "AFTER UPDATE OF count",
            f"BEGIN UPDATE {table} SET status = {status} WHERE id = new.id; END",
        ),
    }[db.dialect]
    db.run(f"CREATE TRIGGER t {event} ON {table} FOR EACH ROW {action}")


@pytest.mark.usefixtures("profiles")
@pytest.mark.parametrize(
    ("kind", "status"), [(Profile, "new.count"), (Child, "CAST(old.status AS INTEGER) + 1")]
)
def test_column_that_a_trigger_derives_is_accepted(db: Database, kind: Any, status: str) -> None:
    install_trigger(db, status)
    profile = kind.objects.create(status="0")
    for token in (5, 6, 7):
        with fenced(fence(token)):
            profile.count += 1
            profile.save()
    assert Profile.objects.values_list("count", "status").get() == (3, "3")


@pytest.mark.usefixtures("profiles")
def test_column_that_a_trigger_converts_is_still_compared(db: Database) -> None:
    install_trigger(db, "upper(new.status)")
    profile = Profile.objects.create()
    for token in (5, 6):
        with fenced(fence(token)):
            profile.save()
    Profile.objects.update(status="OTHER")
    with fenced(fence(7)):
        for _ in range(2):
            with pytest.raises(TransactionError, match="`status`"):
                profile.save()
    assert Profile.objects.get().status == "OTHER"


@pytest.mark.usefixtures("profiles")
@pytest.mark.parametrize(
    ("name", "empty", "value"), [("photo", None, "a.txt"), ("address", "", "10.0.0.1")]
)
def test_empty_value_that_django_converts_is_accepted(name: str, empty: Any, value: str) -> None:
    profile = Profile.objects.create(**{name: empty})
    with fenced(fence(5)):
        setattr(profile, name, value)
        profile.save()
    assert Profile.objects.values_list(name).get() == (value,)


class Vector(list[str]):
    """Like the arrays of NumPy, which pgvector's field returns."""

    def __eq__(self, other: object) -> bool:
        raise ValueError("the truth value is ambiguous")


class VectorField(ListField):
    def from_db_value(self, value: str, *_: object) -> list[str]:
        return Vector(value.split())


Embedding = model("Embedding", fields={"vector": VectorField()})


@only("sqlite")
def test_value_without_a_comparison_is_compared_as_the_database_gets_it() -> None:
    with connection.schema_editor() as editor:
        editor.create_model(Embedding)
    embedding = Embedding.objects.create(vector=Vector("12"))
    with fenced(fence(5)):
        embedding.save()
    Embedding.objects.update(vector=Vector("34"))
    with pytest.raises(TransactionError, match="`vector`"), fenced(fence(6)):
        embedding.save()


class DocumentField(models.TextField):
    def from_db_value(self, value: str, *_: object) -> Any:
        return json.loads(value)

    def get_prep_value(self, value: Any) -> str:
        return json.dumps(value)


Order = model(
    "Order",
    fields={
        "custom": DocumentField(),
        "plain": models.JSONField(),
        "previous": models.ForeignKey("self", models.CASCADE, null=True),
    },
)
ORDERS: dict[str, Callable[[Any], Any]] = {
    "saved": lambda order: order.save() or order,
    "bulk_create": lambda order: Order.objects.bulk_create([order])[0],
    "loaded": lambda order: order.save() or Order.objects.get(),
    "pickled": lambda order: pickle.loads(pickle.dumps(ORDERS["loaded"](order))),
    # The row has each field twice.
    "joined": lambda order: order.save() or Order.objects.select_related("previous").get(),
}


@pytest.mark.parametrize("source", ORDERS)
@pytest.mark.parametrize("name", ["custom", "plain"])
def test_nested_change_in_a_document_is_told_from_that_of_another_writer(
    source: str, name: str
) -> None:
    with connection.schema_editor() as editor:
        editor.create_model(Order)
    order = ORDERS[source](Order(id=1, previous_id=1, custom=[{"n": 0}], plain=[{"n": 0}]))
    lines = getattr(order, name)
    lines[0]["n"] += 1
    Order.objects.update(**{name: [{"n": 1}]})  # Another writer has made the same increment.
    with pytest.raises(TransactionError, match=f"`{name}`"), fenced(fence(5)):
        order.save()
    Order.objects.update(**{name: [{"n": 0}]})
    with fenced(fence(6)):
        order.save()
    assert Order.objects.values_list(name).get() == ([{"n": 1}],)
    assert b"fencepost." not in pickle.dumps(order)


@only("sqlite")
def test_documents_are_decoded_and_encoded_only_once(monkeypatch: pytest.MonkeyPatch) -> None:
    with connection.schema_editor() as editor:
        editor.create_model(Order)
    order = Order(id=1, custom=0, plain=[{"n": 0}])
    calls = Mock(loads=Mock(wraps=json.loads), dumps=Mock(wraps=json.dumps))
    monkeypatch.setattr(json, "loads", calls.loads)
    monkeypatch.setattr(json, "dumps", calls.dumps)
    Order.objects.bulk_create([order])
    order.save()
    assert calls.dumps.call_count == 4

    class Lines(list[object]):
        def __deepcopy__(self, _: object) -> None:
            pytest.fail("the column's text is enough")

    calls.loads.return_value = Lines()
    Order.objects.get()
    assert calls.loads.call_count == 2


Lists = model(
    "Lists",
    fields={
        "keys": ArrayField(models.UUIDField()),
        "prices": ArrayField(ArrayField(models.DecimalField(max_digits=9, decimal_places=2))),
    },
)


@only("postgresql")
def test_converted_elements_of_an_array_are_accepted() -> None:
    with connection.schema_editor() as editor:
        editor.create_model(Lists)
    lists = Lists.objects.create(keys=(str(uuid.uuid4()),), prices=[[1.239]])
    with fenced(fence(5)):
        lists.keys, lists.prices = [], [[2]]
        lists.save()
    Lists.objects.update(prices=[[2, 3]])
    with pytest.raises(TransactionError, match="`prices`"), fenced(fence(6)):
        lists.save()


@pytest.mark.usefixtures("profiles")
@pytest.mark.parametrize("kind", [Profile, Child])
@pytest.mark.parametrize("is_loaded", [False, True])
def test_converted_values_and_changes_in_place_are_accepted(kind: Any, is_loaded: bool) -> None:
    values = {"count": "1", "price": Decimal("1.239"), "day": "2020-01-02", "file": "a.txt"}
    profile = kind.objects.create(id=str(uuid.uuid4()), data={1: (2,), "in": {}}, **values)
    profile = kind.objects.get() if is_loaded else profile
    Profile.objects.update(mark=9, changed=datetime.datetime(2020, 1, 1))
    for token in (5, 6):
        profile.data["in"][str(token)] = 1
        with fenced(fence(token)):
            profile.words.append("word")
            profile.file.name = f"{token}.txt"
            profile.save()
    stored = kind.objects.get()
    assert (stored.data["in"], stored.words, stored.mark) == ({"5": 1, "6": 1}, ["word"] * 2, 9)
    assert b"fencepost." not in pickle.dumps(profile)


@pytest.mark.usefixtures("profiles")
@pytest.mark.parametrize(
    ("name", "value"), [("data", {"a": 1}), ("words", ["a"]), ("price", Decimal("0.01"))]
)
def test_only_the_written_fields_are_compared(name: str, value: object) -> None:
    Child.objects.create()
    child = Child.objects.get()
    Child.objects.update(**{name: value})
    with fenced(fence(5)):
        child.save(update_fields=["extra"])
        child.refresh_from_db(fields=["count"])
        with pytest.raises(TransactionError, match=f"`{name}`"):
            child.save()


@only("sqlite")
@pytest.mark.usefixtures("profiles")
def test_foreign_key_that_was_written_without_a_signal_is_accepted() -> None:
    first, second = Profile.objects.create(), Profile.objects.create()
    Profile.objects.filter(pk=first.pk).update(parent=second)  # As in a related manager's `add`.
    first.parent, first.count = second, 1
    with fenced(fence(5)):
        first.save()
    assert Profile.objects.get(parent=second).count == 1


@only("sqlite")
def test_bulk_update_compares_all_rows_in_few_queries(db: Database) -> None:
    Account.objects.bulk_create(Account(id=key, balance=0) for key in range(3, 1000))
    accounts = [*Account.objects.order_by("-id")]
    with fenced(fence(5)):
        assert selects(lambda: Account.objects.bulk_update(accounts, ["balance"])) == 3
    db.deposit(fence(5))
    with pytest.raises(TransactionError, match="Account 1 "), fenced(fence(6)):
        Account.objects.bulk_update(accounts, ["balance"])


@only("sqlite")
def test_deferred_field_of_a_peer_is_never_outdated(db: Database) -> None:
    """Django 6.1 loads the field for both accounts at once, and earlier versions for each."""
    query: Any = Account.objects.only("id").order_by("-id")
    peers = getattr(models, "FETCH_PEERS", None)
    first, second = query.fetch_mode(peers) if peers else query
    with fenced(fence(5)):
        deposit(first)
    db.deposit(fence(5))
    with suppress(TransactionError), fenced(fence(6)):
        second.balance += 1
        second.save()
    assert db.balance() == (10 if peers else 11)
