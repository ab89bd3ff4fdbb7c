-- A condition on a row of pg_attribute: no setting changes the text of the column's values. Otherwise two sessions could
-- take one row for two resources, and write it under different locks.
--
-- The catalogue cannot tell which types are safe: it calls the output of floats and bytea immutable, although settings
-- change it. A domain has the output function of its base type.

(SELECT proname FROM pg_type t JOIN pg_proc p ON p.oid = typoutput WHERE t.oid = atttypid)
  IN ('int2out', 'int4out', 'int8out', 'numeric_out', 'textout', 'varcharout', 'bpcharout', 'nameout', 'citextout',
  'uuid_out', 'boolout', 'enum_out')
