"""The SQL that differs between databases.

A column's *limit* is the largest token that it stores and compares exactly, or 0 if it is not a
number. The UPDATE itself computes the limit, so that the check needs no round trip and no cache.
"""

import re
from typing import NamedTuple

from .._errors import InvalidArgumentError
from ._errors import TransactionError

TOKEN_MAX = 2**63 - 1
_DOUBLE = 2**53 - 1
_FLOAT = 2**24 - 1


class Dialect(NamedTuple):
    """In the templates, {mark} is the token column or its MAX, and each ? is a parameter."""

    quote: str
    limit: str
    # If `limit` is only a lower bound, the query for the true one.
    catalog: str = ""
    # The name of the schema if the table's name has none.
    default_schema: str = "NULL"
    token: str = "?"
    mark_as_number: str = "{mark}"
    shown_mark: str = "{mark}"
    text_type: str = "TEXT"
    lock: str = ""


# MySQL's errors for a statement that names a table twice, under LOCK TABLES or if it is temporary.
NAMED_TWICE = (1100, 1137)

DIALECTS = {
    "postgresql": Dialect(
        quote='"',
        # COALESCE resolves a domain to its base type.
        limit="CASE CAST(pg_typeof(COALESCE({mark}, NULL)) AS TEXT)"
        f" WHEN 'bigint' THEN {TOKEN_MAX} WHEN 'numeric' THEN {TOKEN_MAX}"
        " WHEN 'integer' THEN 2147483647 WHEN 'smallint' THEN 32767"
        f" WHEN 'double precision' THEN {_DOUBLE} WHEN 'real' THEN {_FLOAT} ELSE 0 END",
        # The subquery delays the conversion to the column's type until the limit is checked.
        token="(SELECT CAST(? AS BIGINT))",
        mark_as_number="CAST({mark} AS BIGINT)",
    ),
    "mysql": Dialect(
        quote="`",
        # Texts and floats compute as doubles, in which the first two numbers are equal. Strict mode
        # refuses what does not fit. Otherwise a column has room for all numbers with as many bits
        # and as many digits as its mark.
        limit=f"IF(COALESCE({{mark}}, 0) * 0 + {TOKEN_MAX} = {TOKEN_MAX - 1}, 0,"
        f" IF(LOCATE('STRICT_', @@sql_mode), {TOKEN_MAX},"
        " LEAST(~0 >> 64 - LENGTH(BIN(GREATEST(COALESCE({mark}, 0), 3))),"
        " CAST(REPEAT('9', LENGTH(FLOOR(GREATEST(COALESCE({mark}, 0), 3)))) AS UNSIGNED),"
        f" {TOKEN_MAX}) - 1))",
        # Without strict mode, a column's largest value may be a higher token that was clamped.
        # This is no subquery: under LOCK TABLES, it would crash MySQL 8.4.2 in a locking read.
        catalog="SELECT MIN(CASE"
        " WHEN data_type = 'bigint' OR numeric_precision - numeric_scale > 18"
        f" AND data_type = 'decimal' THEN {TOKEN_MAX}"
        " WHEN data_type IN ('tinyint', 'smallint', 'mediumint', 'int')"
        " THEN (1 << 8 * FIELD(data_type, 'tinyint', 'smallint', 'mediumint', 'int')"
        " - (LOCATE('unsigned', column_type) = 0)) - 2"
        " WHEN data_type = 'decimal'"
        " THEN CAST(RPAD('1', numeric_precision - numeric_scale + 1, '0') AS SIGNED) - 2"
        f" WHEN column_type = 'double' THEN {_DOUBLE} WHEN column_type = 'float' THEN {_FLOAT}"
        " ELSE 0 END) AS fits FROM information_schema.columns"
        " WHERE table_schema = {schema} AND table_name = {table} AND column_name = {column}",
        default_schema="DATABASE()",
        # The addition shows all digits of a FLOAT.
        shown_mark="{mark} + 0",
        text_type="CHAR",
        # A plain SELECT reads an older snapshot than the UPDATE compares with. Inside the UPDATE,
        # it takes a shared lock, with which two writers would deadlock.
        lock=" FOR UPDATE",
    ),
    "sqlite": Dialect(
        # SQLite would take a misspelled column in double quotes for a string.
        quote="`",
        # A column that would convert a token would have converted its mark, too.
        limit=f"CASE typeof({{mark}}) WHEN 'integer' THEN {TOKEN_MAX}"
        f" WHEN 'real' THEN {_DOUBLE} ELSE 0 END",
        # The rules for a column's affinity: https://sqlite.org/datatype3.html, section 3.1.
        # Without a schema, the pragma locks all attached databases, so that search comes last.
        catalog=f"SELECT (SELECT CASE WHEN instr(t, 'INT') THEN {TOKEN_MAX}"
        " WHEN instr(t, 'CHAR') OR instr(t, 'CLOB') OR instr(t, 'TEXT') THEN 0"
        f" WHEN instr(t, 'REAL') OR instr(t, 'FLOA') OR instr(t, 'DOUB') THEN {_DOUBLE}"
        f" ELSE {TOKEN_MAX} END FROM (SELECT upper(type) AS t"
        " FROM (VALUES ('temp'), ('main'), (NULL))"
        " CROSS JOIN pragma_table_info({table}, COALESCE({schema}, column1))"
        " WHERE name = {column} COLLATE NOCASE LIMIT 1))",
        # Any column can hold a text, which is above all numbers. Its quotes keep it from parsing.
        shown_mark="quote(CASE typeof({mark}) WHEN 'real' THEN CAST({mark} AS INTEGER)"
        " ELSE COALESCE({mark}, 0) END)",
    ),
}


def check_dialect(dialect: object) -> None:
    if not isinstance(dialect, str) or dialect not in DIALECTS:
        raise InvalidArgumentError("dialect", f"must be one of {', '.join(DIALECTS)}")


def dialect_named(name: str) -> str:
    """Returns the dialect of a database, by its name in Django or SQLAlchemy."""
    dialect = "mysql" if name == "mariadb" else name
    if dialect not in DIALECTS:
        raise TransactionError(f"the guard supports {', '.join(DIALECTS)}, but not {name}")
    return dialect


def table_parts(table: str) -> list[str]:
    return table.split(".", 1) if isinstance(table, str) else [table]


def quote_name(field: str, name: object, quote: str) -> str:
    # PostgreSQL cuts names after 63 bytes, so that two longer ones could become one.
    if not isinstance(name, str) or not re.fullmatch("[A-Za-z_][A-Za-z0-9_]{0,62}", name):
        rule = "1 to 63 ASCII letters, digits and underscores, with no digit first"
        raise InvalidArgumentError(field, f"the name {name!r} must be {rule}")
    return f"{quote}{name}{quote}"
