-- Further writes to a row with a token column. Each statement has a name, and the databases to which it is limited.
-- docs/reference/sql.md has the plain UPDATE, and says when the upsert of MySQL is not safe.
-- First add the column with its triggers, and set the timeouts, as that page shows.

-- Each upsert fails if the token is stale.
-- name: upsert postgresql
INSERT INTO accounts (id, balance, fencing_token) VALUES (:id, :balance, :token)
    ON CONFLICT (id) DO UPDATE SET balance = excluded.balance, fencing_token = CASE
        WHEN accounts.fencing_token > excluded.fencing_token
        THEN CAST('fencepost refuses this token, the mark is ' || accounts.fencing_token AS bigint)
        ELSE excluded.fencing_token END;

-- name: upsert sqlite
INSERT INTO accounts (id, balance, fencing_token) VALUES (:id, :balance, :token)
    ON CONFLICT (id) DO UPDATE SET balance = excluded.balance, fencing_token = CASE
        WHEN accounts.fencing_token > excluded.fencing_token
        THEN json_extract('{}', 'fencepost refuses this token, the mark is ' || accounts.fencing_token)
        ELSE excluded.fencing_token END;

-- In MySQL, the error is an overflow (1690).
-- name: upsert mysql
INSERT INTO accounts (id, balance, fencing_token) VALUES (:id, :balance, :token)
    ON DUPLICATE KEY UPDATE balance = VALUES(balance),
        fencing_token = IF(fencing_token > VALUES(fencing_token), ~0 + fencing_token, VALUES(fencing_token));

-- These also check a row version, and fail if the token is stale. If they change no row, the version has changed: read
-- the row again, and retry.
-- name: version postgresql
UPDATE accounts SET balance = :balance, version = version + 1, fencing_token = CASE WHEN fencing_token > :token
        THEN CAST('fencepost refuses this token, the mark is ' || fencing_token AS bigint) ELSE :token END
    WHERE id = :id AND (version = :version OR fencing_token > :token);

-- name: version sqlite
UPDATE accounts SET balance = :balance, version = version + 1, fencing_token = CASE WHEN fencing_token > :token
        THEN json_extract('{}', 'fencepost refuses this token, the mark is ' || fencing_token) ELSE :token END
    WHERE id = :id AND (version = :version OR fencing_token > :token);

-- name: version mysql
UPDATE accounts SET balance = :balance, version = version + 1,
        fencing_token = IF(fencing_token > :token, ~0 + fencing_token, :token)
    WHERE id = :id AND (version = :version OR fencing_token > :token);
