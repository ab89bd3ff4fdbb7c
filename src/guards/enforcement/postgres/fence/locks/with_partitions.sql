-- A query for the oid and the name of a table and its partitions. It omits foreign tables, which cannot be locked.

SELECT oid, oid::regclass::text AS name FROM pg_class c WHERE relkind <> 'f'
  AND oid IN (SELECT to_regclass({table}) UNION SELECT relid FROM pg_partition_tree(to_regclass({table})))
