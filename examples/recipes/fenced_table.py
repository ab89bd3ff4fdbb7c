"""Guards a transaction with a table of marks, in PostgreSQL with psycopg 3.

Create the table with the output of:

    fencepost guard sql --dialect postgres --guard-table fencing_marks --no-triggers --idle-timeout 30s
"""

import re

from psycopg.errors import InvalidTextRepresentation

# A refused token fails the statement, and so the transaction, by an invalid number.
RAISE = """
INSERT INTO fencing_marks AS mark (resource, issuer, token) VALUES (%(resource)s, %(issuer)s, %(token)s)
ON CONFLICT (resource) DO UPDATE SET token = CASE
    WHEN mark.issuer = excluded.issuer AND mark.token <= excluded.token THEN excluded.token
    ELSE CAST('fencepost refuses this token, the mark is ' || mark.token || ' of <' || mark.issuer || '>' AS bigint) END
RETURNING token
"""
REFUSAL = re.compile(r"fencepost refuses this token, the mark is (\d+) of <(.*)>")


class RefusedError(Exception):
    """The token is stale or foreign. Catch this outside the transaction, so that it rolls back."""


def fenced(cursor, issuer, resource, token):
    """Call this first in a transaction. It locks the mark until the transaction ends."""
    values = {"issuer": issuer, "resource": resource, "token": token}
    try:
        # In pipeline mode, only a fetch waits for the result, and a used cursor may return an earlier one.
        with cursor.connection.cursor() as fresh:
            if fresh.execute(RAISE, values).fetchone():
                return
        raise RuntimeError("a trigger on fencing_marks has suppressed the write")
    except InvalidTextRepresentation as error:
        if not (refusal := REFUSAL.search(error.diag.message_primary)):
            raise
    mark, expected = refusal.groups()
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
