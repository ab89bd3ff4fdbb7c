/* A table that issues tokens, and a grant for 30 s. If the INSERT returns no row, another holder has the lock.
   Run the INSERT outside a transaction, so that a frozen client cannot keep the row locked. If your driver begins one,
   first run ALTER ROLE app SET idle_in_transaction_session_timeout = '30s'.
   Do not replace clock_timestamp() by now(), which is the start of the transaction.
   The lease in the table is 0.2 % and 2 ms longer than that of the holder, because clocks run at slightly different rates. */
CREATE TABLE lock_grants (
  resource text COLLATE "C" NOT NULL PRIMARY KEY,
  holder text COLLATE "C" NOT NULL,
  token bigint NOT NULL CHECK (token > 0),
  expires_at_us bigint NOT NULL
);

INSERT INTO lock_grants AS g (resource, holder, token, expires_at_us)
VALUES ('nightly-report', 'worker-7', extract(epoch FROM clock_timestamp()) * 1000000, extract(epoch FROM clock_timestamp()) * 1000000 + 30062000)
ON CONFLICT (resource) DO UPDATE SET
  holder = excluded.holder,
  token = greatest(g.token + 1, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint),
  expires_at_us = extract(epoch FROM clock_timestamp()) * 1000000 + 30062000
WHERE g.holder = excluded.holder OR g.expires_at_us <= extract(epoch FROM clock_timestamp()) * 1000000
RETURNING token;
