-- Lets this transaction, and no later one, write without a fence. It makes a note as note.sql does, whose key is the byte
-- 0xff and the connection's id. That is not UTF-8, so no resource has this key.
--
-- With autocommit = 0, a transaction begins only with its first access to a table, and has no name until then. So the first
-- INSERT, which writes an empty name, only makes sure that the transaction has begun. The second one makes the note.
--
-- A rollback does not undo @fencepost_unfenced, so that variable allows nothing. It only tells ../table/check_row.sql when
-- to look for this note.

CREATE PROCEDURE IF NOT EXISTS {procedure}()
BEGIN
  DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
  DECLARE fencepost_transaction VARBINARY(100);
  DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
  INSERT INTO `fencepost_notes` (`resource`, `noted_in`) VALUES (CONCAT(x'ff', CONNECTION_ID()), coalesce(fencepost_transaction, ''))
    ON DUPLICATE KEY UPDATE `noted_in` = coalesce(fencepost_transaction, '');
  IF @fencepost_session IS NULL THEN
    SET @fencepost_session = UUID();
  END IF;
  SELECT CONCAT(CAST(@fencepost_session AS BINARY), '/', MAX(EVENT_ID)) INTO fencepost_transaction
    FROM performance_schema.events_transactions_current WHERE THREAD_ID = fencepost_thread AND STATE = 'ACTIVE' LIMIT 1;
  IF fencepost_transaction IS NULL THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: call fencepost_allow_unfenced() inside a transaction, which performance_schema must record';
  END IF;
  INSERT INTO `fencepost_notes` (`resource`, `noted_in`) VALUES (CONCAT(x'ff', CONNECTION_ID()), coalesce(fencepost_transaction, ''))
    ON DUPLICATE KEY UPDATE `noted_in` = coalesce(fencepost_transaction, '');
  SET @fencepost_unfenced = fencepost_transaction;
END
