"""A guarded Flask service on SQLite: PUT /accounts/1?balance=7, with tokens of the issuer prod.

    pip install flask waitress
    waitress-serve --listen 127.0.0.1:8000 accounts_flask:app

With OBSERVE=1, it logs requests with missing, invalid or foreign headers, and lets them write
without a fence. It still refuses stale tokens.
"""

import logging
import os
import sqlite3
from contextlib import closing
from typing import Any

from flask import Flask, request

from fencepost.guard import WSGIFencingMiddleware, create_table_sql, fence_of, has_fence
from fencepost.guard.dbapi import fenced

DATABASE = "accounts.db"

with closing(sqlite3.connect(DATABASE)) as setup:
    setup.execute(create_table_sql("sqlite"))
    setup.execute("CREATE TABLE IF NOT EXISTS accounts (id INTEGER PRIMARY KEY, balance INTEGER)")


def resource_of(environ: dict[str, Any]) -> str | None:
    # /accounts/01 also writes row 1, so it needs the same token.
    key = environ["PATH_INFO"].removeprefix("/accounts/")
    return f"accounts/{int(key)}" if key.isdecimal() else None


def report(result: str, environ: dict[str, Any], message: str) -> None:
    logging.warning("%s token for %s: %s", result, environ["PATH_INFO"], message)


app = Flask(__name__)
# Otherwise Flask answers a refusal with 500, before the middleware sees it. This applies to all
# routes: their unhandled errors now reach the WSGI server, and skip your handler for 500.
app.config["PROPAGATE_EXCEPTIONS"] = True
app.wsgi_app = WSGIFencingMiddleware(
    app.wsgi_app,
    issuer="prod",
    resource_of=resource_of,
    observe=report if os.environ.get("OBSERVE") == "1" else None,
)


@app.put("/accounts/<int:key>")
def set_balance(key: int) -> str:
    with (
        closing(sqlite3.connect(DATABASE)) as db,
        # Only an observed request has no fence. It gets an ordinary transaction.
        fenced(db, fence_of(request)) if has_fence(request) else db,
    ):
        db.execute("REPLACE INTO accounts VALUES (?, ?)", [key, request.args["balance"]])
    return ""
