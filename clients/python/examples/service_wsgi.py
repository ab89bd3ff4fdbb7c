"""A WSGI service whose writes are fenced transactions: PUT and GET of /values/{resource}.

It needs `pip install waitress 'psycopg[binary,pool]'`, and PostgreSQL at DATABASE_URL. It listens
on PORT (default: 8080; 0: any free port), and accepts the tokens of the issuer prod.
"""

import logging
import os
import sys

import waitress
from psycopg_pool import ConnectionPool

from fencepost.guard import WSGIFencingMiddleware, create_table_sql, fence_of
from fencepost.guard.dbapi import fenced

CREATE = "CREATE TABLE IF NOT EXISTS wsgi_values (resource text PRIMARY KEY, value bytea NOT NULL)"
UPSERT = """
INSERT INTO wsgi_values VALUES (%s, %s) ON CONFLICT (resource) DO UPDATE SET value = excluded.value
"""
SELECT = "SELECT value FROM wsgi_values WHERE resource = %s"


def set_idle_timeout(db):
    """Lets PostgreSQL end the transaction of a frozen holder, which would block the next one."""
    db.execute("SET idle_in_transaction_session_timeout = '30s'")
    db.commit()


url = os.environ.get("DATABASE_URL") or sys.exit("Set DATABASE_URL to a PostgreSQL database.")
pool = ConnectionPool(url, configure=set_idle_timeout, open=False)


def resource_of(environ):
    # WSGI passes the bytes of the path as Latin-1.
    path = environ["PATH_INFO"].encode("latin-1").decode(errors="replace")
    return path.removeprefix("/values/") if path.startswith("/values/") else None


def values(environ, start_response):
    method, resource = environ["REQUEST_METHOD"], resource_of(environ)
    status, body = "405 Method Not Allowed", b""
    if method == "PUT":
        value = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
        # If the token is stale, this raises, and the middleware answers 409.
        with pool.connection() as db, fenced(db, fence_of(environ)):
            db.execute(UPSERT, [resource, value])
        status = "204 No Content"
    elif method == "GET":
        with pool.connection() as db:
            row = db.execute(SELECT, [resource]).fetchone()
        status, body = ("200 OK", row[0]) if row else ("404 Not Found", b"")
    start_response(status, [("Content-Type", "application/octet-stream")])
    return [body]


app = WSGIFencingMiddleware(values, resource_of=resource_of, issuer="prod")

if __name__ == "__main__":
    logging.getLogger("waitress.queue").setLevel(logging.ERROR)  # It logs each request that waits.
    with pool:
        with pool.connection() as db:
            # Another service may create the table of marks at the same time.
            db.execute("SELECT pg_advisory_xact_lock(hashtext('fencepost marks'))")
            db.execute(create_table_sql("postgresql"))
            db.execute(CREATE)
        port = int(os.environ.get("PORT", "8080"))
        server = waitress.create_server(app, host="127.0.0.1", port=port)
        print(f"listening on 127.0.0.1:{server.effective_port}", flush=True)
        server.run()
