-- Raises a mark in MySQL or MariaDB. Run these statements first in a transaction, and roll back after a refusal.
-- Take the resource, the issuer and the token from the lease. A constant issuer would admit the tokens of other clusters.
-- docs/reference/sql.md has the table. So that a frozen holder cannot keep the mark locked, set up each connection
-- with `SET SESSION wait_timeout = 30` in MySQL, or `SET SESSION idle_transaction_timeout = 30` in MariaDB.

-- The first statement locks the row, and creates it if necessary. It must report at most 1 affected row. If it reports
-- 2, roll back and fail: a trigger or system versioning has changed the row, which would hide an old snapshot from the
-- next statement. Remove that from the table of marks.
-- name: raise-1 mysql
INSERT INTO fencing_marks (resource, issuer, token, admissions) VALUES (:resource, :issuer, 0, 0)
    ON DUPLICATE KEY UPDATE resource = resource;

-- The second reads how often a token was admitted. If the transaction has read something before, this is an old number
-- from its snapshot. If there is no row, the snapshot is older than the mark: pass -1 to the next statement.
-- name: raise-2 mysql
SELECT admissions FROM fencing_marks WHERE resource = :resource;

-- The third compares and raises the mark. It fails with error 1690, an overflow that it causes on purpose, if the token
-- is stale or foreign, or if another transaction was admitted since the snapshot was taken.
-- name: raise-3 mysql
INSERT INTO fencing_marks (resource, issuer, token, admissions) VALUES (:resource, :issuer, :token, :admissions)
    ON DUPLICATE KEY UPDATE
    admissions = admissions + SIGN(~0 + IF(
        issuer = VALUES(issuer) AND token <= VALUES(token) AND admissions = VALUES(admissions), 0, 1)),
    token = VALUES(token);

-- The error does not end the transaction. Before you roll back, the next statement can read the reason. If the issuer is
-- yours and the mark is not higher, the snapshot was too old: run the transaction again.
-- name: why-mark mysql
SELECT issuer, token FROM fencing_marks WHERE resource = :resource FOR UPDATE;
