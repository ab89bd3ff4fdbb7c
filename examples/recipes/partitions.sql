-- The tables of the outbox relay in partitions.py and clients/go/examples/partitions, for PostgreSQL. It also needs:
--     fencepost guard sql --dialect postgres --guard-table fencing_marks --no-triggers --idle-timeout 30s

-- The relay delivers the committed messages of a partition in the order of their ids. So two messages keep their order
-- if the first commits before the second is inserted, for example because both transactions first lock the same row.
CREATE TABLE outbox (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    partition integer NOT NULL, -- from 0 to the number of partitions minus 1, such as a hash of the message's key
    payload text NOT NULL
);
CREATE INDEX ON outbox (partition, id);

CREATE TABLE delivered (
    position bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    partition integer NOT NULL,
    payload text NOT NULL
);
