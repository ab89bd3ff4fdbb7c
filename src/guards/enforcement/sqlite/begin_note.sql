-- Part of update.sql, unless --unnamed-token is allow. Each updated row first adds a 0: see unnamed.sql.

INSERT INTO {notes} (named) VALUES (0);
