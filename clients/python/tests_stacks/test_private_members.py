"""No check is skipped silently if a library drops a private member. See also `test_asyncpg.py`."""

import pytest
from django.db import transaction
from support import Database, fence, only

from fencepost.guard import TransactionError, dbapi, django, sqlalchemy

pytestmark = only("postgresql")


def test_psycopg_gives_one_warning(db: Database, recwarn: pytest.WarningsRecorder) -> None:
    with db.connect() as connection:
        connection.execute("BEGIN")
        del connection._num_transactions
        dbapi.raise_mark(connection, fence(5))
        with dbapi.fenced(connection, fence(6)):
            connection._num_transactions = 0
    assert sum("_num_transactions" in str(warning.message) for warning in recwarn) == 1
    assert db.marks() == [6]


def test_sqlalchemy_refuses_to_join(db: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    engine = db.engine()
    with engine.begin() as connection, monkeypatch.context() as patch:
        patch.delattr(connection, "_trans_context_manager")
        with pytest.raises(TransactionError, match="cannot know"):
            sqlalchemy.fenced(connection, fence(5)).__enter__()
    engine.dispose()


@pytest.mark.usefixtures("django_databases")
def test_django_still_sees_savepoints() -> None:
    outer = transaction.atomic()
    delattr(outer, "_from_testcase")
    with outer, transaction.atomic(), pytest.raises(TransactionError, match="nested"):
        django.raise_mark(fence(5))
