-- Part of update.sql, for --guard-table. A mark keeps its issuer, because tokens of two issuers have no common order.

SELECT RAISE(ABORT, 'fencepost: issuer change refused: tokens of two issuers do not compare') WHERE NOT (OLD.{issuer} IS NEW.{issuer});
