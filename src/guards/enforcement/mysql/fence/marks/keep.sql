-- Guarantees that no DELETE or REPLACE removes a mark. Without its mark, a resource would admit any token.
-- TRUNCATE fires no trigger.

CREATE TRIGGER {trigger} BEFORE DELETE ON {marks} FOR EACH ROW
BEGIN
  SIGNAL SQLSTATE 'ZF003' SET MESSAGE_TEXT = 'fencepost: delete refused: with the row, the mark would be forgotten';
END
