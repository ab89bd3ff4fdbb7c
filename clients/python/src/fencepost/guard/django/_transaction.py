"""The two forms of the guard, on Django's `atomic`."""

from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, nullcontext, suppress
from typing import Any

from django.apps import apps
from django.db import DEFAULT_DB_ALIAS, DatabaseError, connections, transaction

from ..._errors import FencepostError, InvalidArgumentError
from .._block import IN_SAVEPOINT, NO_TRANSACTION, NOT_COMMITTED, Block, is_read, refuse_write
from .._cursor import Session, run
from .._dialects import dialect_named
from .._drivers import has_lost_transaction
from .._earlier_writes import EarlierWrites
from .._errors import TransactionError
from .._locked_marks import record_locked
from .._marks import TABLE, Marks, Tokens
from .._replicas import is_replica, log_read, replica_error
from ._commits import current_part
from ._lost_writes import (
    MarkCallback,
    blocks_of_tests,
    has_failed,
    is_protected,
    note_end,
    protect,
    roll_back,
)
from ._reads import fences_excluding, keep_reading_from, reading_from
from ._seen import begin_section, current

_INSTALL = 'add "fencepost.guard.django" to INSTALLED_APPS and run `manage.py migrate`, or '
_MIGRATE = (
    "run `manage.py migrate` for this database; if a router, MIGRATION_MODULES, the test setting"
    " MIGRATE or --no-migrations skips the migration, execute `create_table_sql(...)`, or "
)
_IS_SYNC = "Django has no asynchronous transactions; use `with fenced` inside `sync_to_async`"
_MANUAL = "the guard needs Django to manage the transaction; turn autocommit on, and use `atomic`"


def fenced(
    tokens: Tokens,
    *,
    using: str | None = None,
    table: str = TABLE,
    issuer: str | None = None,
    unfenced: Collection[str] = (),
) -> Block[None]:
    """Returns a block that begins or joins a transaction, and first raises the marks of `tokens`.

    If a router sends a model's writes to the fenced database, the block also reads it there. Any
    other read from a replica raises `TransactionError`, and so does saving an instance from before
    the block over a newer value.

    Args:
        tokens: A lease, an `ExclusiveLease`, a `Fence`, the group of `hold_all`, or a list.
        using: The alias of the database, as for `atomic`.
        table: The table of marks: its name, or "schema.name".
        issuer: The only issuer to accept. It is assumed for a token without one.
        unfenced: The aliases of other databases that the block may read from and write to.
    """
    _check_aliases(unfenced)
    marks = _marks(tokens, table, issuer)
    return Block(_block(using or DEFAULT_DB_ALIAS, marks, unfenced), _IS_SYNC)


def raise_mark(
    tokens: Tokens,
    *,
    using: str | None = None,
    table: str = TABLE,
    issuer: str | None = None,
    unfenced: Collection[str] = (),
) -> None:
    """Fences the rest of the enclosing `atomic` block. The arguments are those of `fenced`."""
    connection = connections[using or DEFAULT_DB_ALIAS]
    _check_managed(connection)
    if not connection.in_atomic_block:
        raise TransactionError(NO_TRANSACTION)
    with _aborting(connection):
        joined = _watch_of(connection).joined
        if any(
            sid and sid not in joined
            for sid in connection.savepoint_ids[blocks_of_tests(connection) :]
        ):
            raise TransactionError(IN_SAVEPOINT)
        _check_aliases(unfenced)
        marks = _marks(tokens, table, issuer)
        _raise_lasting(connection, marks, unfenced)
        for lasting in joined.values():
            lasting.append((marks, unfenced))


def _check_aliases(unfenced: Collection[str]) -> None:
    if isinstance(unfenced, str) or not all(alias in connections for alias in unfenced):
        raise InvalidArgumentError("unfenced", "must be a list of aliases from DATABASES")


def _marks(tokens: Tokens, table: str, issuer: str | None) -> Marks:
    advice = _MIGRATE if "fencepost" in apps.app_configs else _INSTALL
    return Marks(tokens, table, issuer, advice if table == TABLE else "")


def _check_managed(connection: Any) -> None:
    if not (
        connection.commit_on_exit if connection.in_atomic_block else connection.get_autocommit()
    ):
        raise TransactionError(_MANUAL)


@contextmanager
def _block(alias: str, marks: Marks, unfenced: Collection[str]) -> Iterator[None]:
    connection = connections[alias]
    if connection.connection is None:
        with reading_from(alias):  # An enclosing block must not judge the queries of the set-up.
            connection.ensure_connection()
    _check_managed(connection)
    begins = len(connection.atomic_blocks) == blocks_of_tests(connection)
    atomic = transaction.atomic(alias) if begins else _savepoint(connection)
    with atomic, _writing_only_to([alias, *unfenced]), reading_from(alias, unfenced):
        # An error of the database, such as a lock timeout, undoes only this block.
        with nullcontext() if begins else _aborting(connection, FencepostError):
            _raise(connection, marks, has_joined=not begins)
        section = current.sections[alias]
        if begins:
            section["alias"], section["tokens"] = alias, marks.tokens()
        blocks = _watch_of(connection).blocks
        blocks.append(marks)
        try:
            yield
        finally:
            blocks.pop()
        if begins and has_failed(connection):
            raise TransactionError(NOT_COMMITTED)
        if begins:  # A later read may come from a replica.
            begin_section(alias)
    if begins:
        section["is_committed"] = True
    # A lost connection undoes the enclosing transaction too, and Django would not report it.
    elif connection.needs_rollback and not connection.is_usable():
        raise TransactionError(NOT_COMMITTED)


@contextmanager
def _savepoint(connection: Any) -> Iterator[None]:
    """A nested `atomic` in which `raise_mark` still fences the rest of the transaction."""
    joined, sid = _watch_of(connection).joined, None
    try:
        with transaction.atomic(connection.alias):
            sid = connection.savepoint_ids[-1]
            joined[sid] = []
            yield
    finally:
        for marks, unfenced in joined.pop(sid, ()):  # A rollback may have undone them.
            if not connection.needs_rollback:
                with _aborting(connection):
                    _raise_lasting(connection, marks, unfenced)


@contextmanager
def _writing_only_to(aliases: Collection[str]) -> Iterator[None]:
    watches = {alias: _watch_of(connections[alias]) for alias in connections}
    for alias, watch in watches.items():
        watch.may_write.append(alias in aliases)
    try:
        yield
    finally:
        for watch in watches.values():
            watch.may_write.pop()


def _raise_lasting(connection: Any, marks: Marks, unfenced: Collection[str]) -> None:
    """Raises the marks, and routes and watches the reads until the transaction ends."""
    with reading_from(connection.alias):
        keep_reading_from(connection.alias, _raise(connection, marks, has_joined=True), unfenced)
    for alias in connections:
        with suppress(Exception):  # An unused database may lack its driver or a native library.
            _watch_of(connections[alias])


def _raise(connection: Any, marks: Marks, *, has_joined: bool) -> Callable[[], bool]:
    """Returns a function that tells whether the transaction is still open."""
    watch = _watch_of(connection)
    protect(connection)
    _run_statements(connection, marks, has_joined=has_joined)
    # If an enclosing block has raised the same marks, its instances are still current.
    if not any(outer.rows() >= marks.rows() for outer in watch.blocks):
        begin_section(connection.alias)
    # A test may count its callbacks. There, a savepoint stands for the transaction.
    if tests := blocks_of_tests(connection):
        sids = [sid for sid in connection.savepoint_ids[:tests] if sid]
        return lambda: bool(sids) and sids[-1] in connection.savepoint_ids
    connection.on_commit(pending := MarkCallback(connection))
    record_locked(marks, pending)
    return lambda: pending.is_active


def _run_statements(connection: Any, marks: Marks, *, has_joined: bool) -> None:
    dialect, part = dialect_named(connection.vendor), current_part(connection)
    had_writes = part.has_writes
    # PostgreSQL also knows the writes of functions and of COPY. It would count a test's set-up.
    asks = dialect == "postgresql" and has_joined and not had_writes
    earlier = EarlierWrites() if asks and not blocks_of_tests(connection) else None
    with connection.cursor() as cursor:
        session = Session(cursor, dialect)
        try:
            run(marks.raise_all(session, dialect, earlier))
        except FencepostError:
            if earlier:
                run(marks.ask_postgres(session, earlier))
                had_writes = bool(earlier.exist)
            raise
        finally:
            part.has_writes = had_writes  # A mark is no write of the program.


@contextmanager
def _aborting(connection: Any, after: type[BaseException] = BaseException) -> Iterator[None]:
    try:
        yield
    except after as error:
        roll_back(connection, error)
        raise


class _Watch:
    """Sees the statements of one connection, and stops the writes that no mark covers."""

    def __init__(self) -> None:
        # For each open block, whether it may write to this database.
        self.may_write: list[bool] = []
        # The savepoint of each open block that has joined, and the calls of `raise_mark` inside it.
        self.joined: dict[str | None, list[tuple[Marks, Collection[str]]]] = {}
        # The marks of the open blocks.
        self.blocks: list[Marks] = []

    def __call__(
        self, execute: Callable[..., Any], sql: str, params: Any, many: bool, context: Any
    ) -> Any:
        connection = context["connection"]
        if self.may_write and not any(self.may_write):
            refuse_write(sql, f'the database "{connection.alias}"')
        if (
            not any(self.may_write)
            and (fenced := fences_excluding(connection.alias))
            and is_read(sql)
        ):
            _check_read(connection, fenced)
        try:
            return execute(sql, params, many, context)
        except DatabaseError as error:
            is_open = is_protected(connection) and not connection.needs_rollback
            if is_open and has_lost_transaction(connection.connection, connection.vendor):
                note_end(connection, error)
            raise


def _check_read(connection: Any, fenced: Collection[str]) -> None:
    """Refuses a read from a replica of a fenced database, and logs any other."""
    # Tests have no real replica, and name its primary in this setting.
    mirrored = connection.settings_dict["TEST"].get("MIRROR")
    for primary in (connections[alias] for alias in fenced):
        # A broken transaction commits nothing, and the handler of its error may need to read.
        if not primary.needs_rollback and (
            mirrored == primary.alias
            or is_replica(connection.connection, connection.vendor, primary.vendor)
        ):
            raise replica_error(
                connection.alias,
                f'let a router\'s `db_for_write` return "{primary.alias}" for this model, and'
                " remove any `.using()` of the replica",
            )
    log_read(connection.alias, connection.alias)


def _watch_of(connection: Any) -> _Watch:
    for wrapper in connection.execute_wrappers:
        if isinstance(wrapper, _Watch):
            return wrapper
    # It stays, and comes first because `execute_wrapper` removes the last one at its end.
    watch = _Watch()
    connection.execute_wrappers.insert(0, watch)
    return watch
