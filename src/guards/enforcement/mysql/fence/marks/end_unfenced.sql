-- The body of the procedure fencepost_end_unfenced(). Afterwards, writes need a fence again, because the note of
-- allow_unfenced.sql is gone. It first writes that note: deleting a missing row would lock the gap, in which other sessions
-- make their notes. The script also runs this body once, to check its account's rights on the notes.

BEGIN
  DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
  DECLARE fencepost_transaction VARBINARY(100);
  DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
  INSERT INTO `fencepost_notes` (`resource`, `noted_in`) VALUES (CONCAT(x'ff', CONNECTION_ID()), coalesce(fencepost_transaction, ''))
    ON DUPLICATE KEY UPDATE `noted_in` = coalesce(fencepost_transaction, '');
  DELETE FROM `fencepost_notes` WHERE `resource` = CONCAT(x'ff', CONNECTION_ID());
END
