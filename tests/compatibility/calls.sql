-- A table of `unfenced::Calls` as 0fe82ac and eb3ddfb define it, with a call in each state.
-- It follows their source, because no command prints it.
CREATE TABLE "calls" (
    "call_key" TEXT NOT NULL PRIMARY KEY,
    "resource" TEXT NOT NULL,
    "issuer" TEXT NOT NULL,
    "token" BIGINT NOT NULL,
    "operation" TEXT NOT NULL,
    "request" TEXT NOT NULL,
    "state" TEXT NOT NULL,
    "answer" TEXT,
    "attempts" BIGINT NOT NULL,
    "recorded_ms" BIGINT NOT NULL,
    "sent_ms" BIGINT,
    UNIQUE ("resource", "token", "operation")
);
INSERT INTO "calls" VALUES
    ('a:7', 'a', 'orders', 7, '', '12 EUR', 'pending', NULL, 0, 1000, NULL),
    ('a:7:b', 'a', 'orders', 7, 'b', '12 EUR', 'unknown', NULL, 1, 1000, 2000),
    ('a:7:c', 'a', 'orders', 7, 'c', '12 EUR', 'done', 'paid', 1, 1000, 2000),
    ('a:7:d', 'a', 'orders', 7, 'd', '12 EUR', 'refused', 'no funds', 1, 1000, 2000);
