"""Guards a transaction with a table of marks, in PostgreSQL with psycopg 3.

Create the table with the output of:

    fencepost guard sql --dialect postgres --guard-table fencing_marks --no-triggers --idle-timeout 30s
"""

from psycopg.rows import tuple_row

RAISE = """
INSERT INTO fencing_marks (resource, issuer, token) VALUES (%(resource)s, %(issuer)s, %(token)s)
ON CONFLICT (resource) DO UPDATE SET token = excluded.token
WHERE fencing_marks.issuer = excluded.issuer AND fencing_marks.token <= excluded.token
RETURNING token
"""
FIND = "SELECT issuer, token FROM fencing_marks WHERE resource = %(resource)s"


class RefusedError(Exception):
    """The token is stale or foreign. Catch this outside the transaction, so that it rolls back."""


def fenced(cursor, issuer, resource, token):
    """Call this first in a transaction. It locks the mark until the transaction ends."""
    values = {"issuer": issuer, "resource": resource, "token": token}
    # In pipeline mode, rowcount is unknown, and a used cursor may return an earlier result.
    with cursor.connection.cursor(row_factory=tuple_row) as fresh:
        if fresh.execute(RAISE, values).fetchone():
            return
        expected, mark = fresh.execute(FIND, values).fetchone()
    if expected != issuer:
        raise RefusedError(f"foreign fencing token: {resource} is fenced by {expected}")
    raise RefusedError(f"stale fencing token: presented {token}, required at least {mark}")


def transfer(connection, lease, debit, credit, amount):
    """Changes two rows, or neither. `lease` is the response of /v1/acquire for the lock of the ledger."""
    with connection.transaction(), connection.cursor() as cursor:
        fenced(cursor, lease["issuer"], lease["resource"], int(lease["token"]))
        change = "UPDATE accounts SET balance = balance + %s WHERE id = %s"
        cursor.execute(change, [-amount, debit])
        cursor.execute(change, [amount, credit])
