/* A table that issues tokens, and a grant for 30 s. You have the lock if the SELECT returns your holder.
   The lease in the table is 0.2 % and 2 ms longer than that of the holder, because clocks run at slightly different rates. */
CREATE TABLE lock_grants (
  resource VARBINARY(640) NOT NULL PRIMARY KEY,
  holder VARBINARY(320) NOT NULL,
  token BIGINT NOT NULL CHECK (token > 0),
  expires_at_us BIGINT NOT NULL
) ENGINE = InnoDB;

/* Run this on each connection, so that a client that freezes before its COMMIT blocks the others for only 30 s.
   It also closes idle connections. In MariaDB, set idle_transaction_timeout instead, which does not. */
SET SESSION wait_timeout = 30;

START TRANSACTION;
INSERT INTO lock_grants (resource, holder, token, expires_at_us)
VALUES ('nightly-report', 'worker-7', TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)), 0)
ON DUPLICATE KEY UPDATE resource = resource;
UPDATE lock_grants SET
  token = GREATEST(token + 1, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))),
  expires_at_us = TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) + 30062000,
  holder = 'worker-7'
WHERE resource = 'nightly-report'
  AND (holder = 'worker-7' OR expires_at_us <= TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)));
SELECT holder, token FROM lock_grants WHERE resource = 'nightly-report' FOR UPDATE;
COMMIT;
