-- Prints a warning if an undo finds nothing to remove. Triggers follow a renamed table, but keep their names.

SELECT 'fencepost: there are no triggers for this name, so use the one that the table had in its script' AS warning
  FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM information_schema.triggers WHERE trigger_schema = {schema}
      AND trigger_name IN ({trigger_names}))
