"""Lets users log in while their table requires the fence.

After a correct password, Django saves a new hash if the stored one has outdated parameters. It
holds no lock then, and has no hook for this write. An exempt column would let any stale writer
change passwords. So if PostgreSQL refuses this one write, it is repeated as a compare-and-set,
which replaces only the hash that was checked, and therefore cannot undo the change of a holder.
If the hash is current or the table requires no fence, nothing is intercepted.
"""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from functools import wraps
from typing import Any

from asgiref.sync import sync_to_async
from django.contrib.auth.hashers import get_hasher, identify_hasher
from django.db import DatabaseError, connections, router, transaction

from ._commits import status_of_write
from ._seen import remember
from ._transaction import _savepoint

_UNFENCED_WRITE = "ZF006"


def allow_rehash(model: Any) -> None:
    """Wraps the checks of a user model. Django's code still decides whether a password is right."""
    check = model.check_password
    if hasattr(check, "_allows_rehash"):  # Tests make the apps ready again.
        return

    @wraps(check)
    def check_password(user: Any, *args: Any, **kwargs: Any) -> Any:
        may_be_refused = _has_outdated_hash(user) and _requires_fence(user)
        with _saving_rehash(user) if may_be_refused else nullcontext():
            return check(user, *args, **kwargs)

    vars(check_password)["_allows_rehash"] = True
    model.check_password = check_password

    if acheck := getattr(model, "acheck_password", None):  # Since Django 5.0.

        @wraps(acheck)
        async def acheck_password(user: Any, *args: Any, **kwargs: Any) -> Any:
            may_be_refused = _has_outdated_hash(user) and await sync_to_async(_requires_fence)(user)
            with _saving_rehash(user) if may_be_refused else nullcontext():
                return await acheck(user, *args, **kwargs)

        model.acheck_password = acheck_password


def _has_outdated_hash(user: Any) -> bool:
    try:
        stored, preferred = identify_hasher(user.password), get_hasher()
        return bool(stored.algorithm != preferred.algorithm or preferred.must_update(user.password))
    except Exception:  # Django's own check decides what an unusable or damaged hash means.
        return False


def _requires_fence(user: Any) -> bool:
    """Not cached, because a migration can protect the table while the process runs."""
    connection = connections[router.db_for_write(type(user), instance=user)]
    if connection.vendor != "postgresql":
        return False
    table = user._meta.get_field("password").model._meta.db_table
    with connection.cursor() as cursor:
        cursor.execute(
            "SELECT 1 FROM pg_catalog.pg_trigger"
            " WHERE tgrelid = to_regclass(%s) AND tgname = 'zz_fencepost_required_rows'",
            [connection.ops.quote_name(table)],
        )
        return cursor.fetchone() is not None


@contextmanager
def _saving_rehash(user: Any) -> Iterator[None]:
    """Intercepts the next `save` of this instance, which `asave` calls too."""
    if "save" in vars(user):  # As with a mock.
        yield
        return
    checked = user.password

    def save(*args: Any, **kwargs: Any) -> None:
        vars(user).pop("save", None)
        connection = connections[router.db_for_write(type(user), instance=user)]
        if kwargs.get("update_fields") != ["password"]:
            user.save(*args, **kwargs)
            return
        try:
            # The model's own `save` may begin a transaction, or raise a mark in the enclosing one.
            with _savepoint(connection) if connection.in_atomic_block else nullcontext():
                user.save(*args, **kwargs)
        except DatabaseError as error:
            # With the model that has the column, Django compares and writes in one statement.
            model = user._meta.get_field("password").model
            if not _is_refused(error, model, connection):
                raise
            _replace_hash(model, user, checked, connection.alias)

    user.save = save
    try:
        yield
    finally:
        vars(user).pop("save", None)


def _is_refused(error: DatabaseError, model: Any, connection: Any) -> bool:
    """A receiver of `post_save` may write to another table, and its refusal must stay an error."""
    diag = getattr(error.__cause__, "diag", None)  # psycopg and psycopg2 both have it.
    if diag is None or diag.sqlstate != _UNFENCED_WRITE:
        return False
    # If the table is partitioned, the error names the partition.
    with connection.cursor() as cursor:
        cursor.execute(
            "SELECT 1 FROM pg_catalog.pg_class c"
            " JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace"
            " WHERE n.nspname = %s AND c.relname = %s"
            " AND to_regclass(%s) IN (SELECT c.oid UNION SELECT pg_partition_ancestors(c.oid))",
            [diag.schema_name, diag.table_name, connection.ops.quote_name(model._meta.db_table)],
        )
        return cursor.fetchone() is not None


def _replace_hash(model: Any, user: Any, checked: str, alias: str) -> None:
    unchanged = model._base_manager.using(alias).filter(pk=user.pk, password=checked)
    with transaction.atomic(alias), connections[alias].cursor() as cursor:
        cursor.execute("SELECT fencepost_allow_unfenced()")
        if unchanged.update(password=user.password):
            remember([user], ["password"], alias, status_of_write(alias))
        else:
            user.password = checked
        cursor.execute("SELECT fencepost_end_unfenced()")
