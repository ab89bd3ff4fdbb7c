-- The procedure that a script calls first. Each statement of a script commits by itself, so all checks come before the
-- first change. Like the triggers, the procedure has only the default roles of its account.
--
-- {checks} has server.sql, marks.sql and table.sql, or marks_are_unused.sql for an undo. A check that names an object puts
-- its message into `culprit`. CONCAT returns NULL if the query has found nothing, and the check then passes.

BEGIN
  DECLARE culprit VARCHAR(128) CHARACTER SET utf8mb4;
  {checks}
END
