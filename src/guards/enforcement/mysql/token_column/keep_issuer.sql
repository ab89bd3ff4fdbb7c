-- Part of update.sql, for --guard-table. A mark keeps its issuer, because tokens of two issuers have no common order.

IF NOT (OLD.{issuer} <=> NEW.{issuer}) THEN
  SIGNAL SQLSTATE 'ZF005' SET MESSAGE_TEXT = 'fencepost: issuer change refused: tokens of two issuers do not compare';
END IF;
