-- Common table expressions for the checks of a script. unique_keys has the table's unique indexes and its INTEGER PRIMARY
-- KEY, each with its sorted columns in one string. Through each of them, REPLACE can remove a row.
--
-- An index `(x) WHERE x IS NOT NULL` does not count as partial, because NULL conflicts with nothing anyway. To recognize
-- it, {bare_sql} is the index's definition without white space, quotes and parentheses.

indexes (name, partial, columns) AS (
  SELECT i.name, i.partial, (SELECT group_concat(coalesce(lower(name), ''), char(10))
      FROM (SELECT name FROM pragma_index_info(i.name, {schema_name}) ORDER BY lower(name)))
    FROM pragma_index_list({table_name}, {schema_name}) AS i WHERE i."unique"
  UNION ALL SELECT NULL, 0, lower(name) FROM pragma_table_xinfo({table_name}, {schema_name})
    WHERE pk AND NOT EXISTS (SELECT 1 FROM pragma_index_list({table_name}, {schema_name}) WHERE origin = 'pk')),
unique_keys (name, partial, columns) AS (
  SELECT i.name, i.partial AND NOT EXISTS (SELECT 1 FROM {schema}.sqlite_master WHERE type = 'index' AND name = i.name
    AND substr({bare_sql},
      -length('where' || i.columns || 'isnotnull')) = 'where' || i.columns || 'isnotnull'), i.columns FROM indexes AS i)
