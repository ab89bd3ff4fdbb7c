DO -- This fails if a tool joins the lines, which would turn the script into a comment.
  0;
-- fencepost: refuse writes whose transaction has not raised the mark of their resource.
-- A migration or a repair runs CALL fencepost_allow_unfenced() in its transaction. This guards against mistakes, not
-- against a user who may run any SQL. These fire no trigger, and so are not refused: TRUNCATE (it needs the DROP
-- privilege: do not grant it), ALTER TABLE, and the actions of foreign keys that are added later.
-- The triggers run as the account that applies this script, so use one that stays. With binary logging, it needs SUPER,
-- or log_bin_trust_function_creators = 1. Each statement commits by itself: if the script stops, apply it again.
-- Also apply it again after you rebuild the table as a copy, or rename a column of the resource.
-- mysqldump silently omits the triggers unless its account has TRIGGER. docs/guards/required-fence-mysql.md has a check.
-- Apply: mysql DATABASE < FILE

-- While a statement waits for a table, its users wait, too. The default limit is a year.
SET @fencepost_timeout = @@lock_wait_timeout,
  lock_wait_timeout = CAST(IF(@@lock_wait_timeout = 31536000, 2, @@lock_wait_timeout) AS UNSIGNED);

DROP PROCEDURE IF EXISTS `fencepost_fencing_marks_check`;

-- Stops here, before any table or trigger changes, unless the server and the tables fit.
DELIMITER //
CREATE PROCEDURE `fencepost_fencing_marks_check`()
BEGIN
  DECLARE culprit VARCHAR(128) CHARACTER SET utf8mb4;
  IF VERSION() REGEXP 'MariaDB|^5[.]|^8[.]0[.]([0-9]|1[0-9]|2[0-8])([^0-9]|$)' THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: a required fence needs MySQL 8.0.29 or later, and does not work in MariaDB';
  END IF;
  IF @@log_bin AND 'STATEMENT' IN (@@global.binlog_format, @@session.binlog_format) THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: with binlog_format = STATEMENT, the triggers would stop replicas; use ROW or MIXED';
  END IF;
  IF @@performance_schema = 0 THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the triggers need performance_schema = ON; set it, and restart the server';
  END IF;
  BEGIN
    DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
    DECLARE fencepost_transaction VARBINARY(100);
    DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
    DECLARE EXIT HANDLER FOR 1142, 1143
      SIGNAL SQLSTATE '45000'
        SET MESSAGE_TEXT = 'fencepost: grant SELECT on performance_schema.events_transactions_current to this account, or to a default role';
    START TRANSACTION;
    IF @fencepost_session IS NULL THEN
      SET @fencepost_session = UUID();
    END IF;
    SELECT CONCAT(CAST(@fencepost_session AS BINARY), '/', MAX(EVENT_ID)) INTO fencepost_transaction
      FROM performance_schema.events_transactions_current WHERE THREAD_ID = fencepost_thread AND STATE = 'ACTIVE' LIMIT 1;
    COMMIT AND NO CHAIN NO RELEASE;
    IF fencepost_transaction IS NULL THEN
      SIGNAL SQLSTATE '45000'
        SET MESSAGE_TEXT = 'fencepost: in performance_schema, enable the instrument transaction and the consumer events_transactions_current';
    END IF;
  END;
  SET culprit = LEFT(CONCAT('fencepost: the table of --guard-table does not exist, or is not InnoDB: ',
    (SELECT _utf8mb4'fencing_marks' FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM information_schema.tables
      WHERE table_schema = DATABASE() AND table_name = 'fencing_marks' AND engine = 'InnoDB'))), 128);
  IF culprit IS NOT NULL THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = culprit;
  END IF;
  DO EXISTS (SELECT * FROM `fencing_marks` WHERE FALSE);
  SET culprit = LEFT(CONCAT('fencepost: CASCADE and SET NULL bypass triggers; use RESTRICT in the foreign key: ',
    (SELECT min(constraint_name) FROM information_schema.referential_constraints WHERE constraint_schema = DATABASE()
      AND table_name = 'fencing_marks' AND (delete_rule IN ('CASCADE', 'SET NULL') OR update_rule IN ('CASCADE', 'SET NULL')))), 128);
  IF culprit IS NOT NULL THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = culprit;
  END IF;
  SET culprit = LEFT(CONCAT('fencepost: the table of marks needs the columns and the key that --no-triggers prints: ',
    (SELECT _utf8mb4'fencing_marks' FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM information_schema.statistics
      WHERE table_schema = DATABASE() AND table_name = 'fencing_marks' AND index_name = 'PRIMARY'
      HAVING count(*) = 1 AND sum(column_name = 'resource' AND sub_part IS NULL) = 1
      AND 4 = (SELECT count(*) FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'fencing_marks' AND is_nullable = 'NO'
      AND (column_name IN ('resource', 'issuer') AND data_type = 'varbinary' OR column_name IN ('token', 'admissions') AND data_type = 'bigint'))))), 128);
  IF culprit IS NOT NULL THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = culprit;
  END IF;
  SET culprit = LEFT(CONCAT('fencepost: the required fences of this database use another table of marks: ',
    (SELECT min(event_object_table) FROM information_schema.triggers WHERE trigger_schema = DATABASE()
      AND trigger_name IN ('fencepost_note', 'fencepost_note2') AND event_object_table <> 'fencing_marks')), 128);
  IF culprit IS NOT NULL THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = culprit;
  END IF;
  SET culprit = LEFT(CONCAT('fencepost: the table of marks had another name; first drop the procedure: ',
    (SELECT min(routine_name) FROM information_schema.routines WHERE routine_schema = DATABASE()
      AND routine_name = 'fencepost_fence' AND NOT LOCATE(_utf8mb4 x'6066656e63696e675f6d61726b7360', routine_definition))), 128);
  IF culprit IS NOT NULL THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = culprit;
  END IF;
  SET culprit = LEFT(CONCAT('fencepost: the table of --require-fence does not exist, or is not InnoDB: ',
    (SELECT _utf8mb4'accounts' FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM information_schema.tables
      WHERE table_schema = DATABASE() AND table_name = 'accounts' AND engine = 'InnoDB'))), 128);
  IF culprit IS NOT NULL THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = culprit;
  END IF;
  DO EXISTS (SELECT * FROM `accounts` WHERE FALSE);
  SET culprit = LEFT(CONCAT('fencepost: CASCADE and SET NULL bypass triggers; use RESTRICT in the foreign key: ',
    (SELECT min(constraint_name) FROM information_schema.referential_constraints WHERE constraint_schema = DATABASE()
      AND table_name = 'accounts' AND (delete_rule IN ('CASCADE', 'SET NULL') OR update_rule IN ('CASCADE', 'SET NULL')))), 128);
  IF culprit IS NOT NULL THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = culprit;
  END IF;
  SET culprit = LEFT(CONCAT('fencepost: a column in --resource does not exist: ',
    (SELECT _utf8mb4'id' FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM information_schema.columns
      WHERE table_schema = DATABASE() AND table_name = 'accounts' AND column_name = 'id'))), 128);
  IF culprit IS NOT NULL THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = culprit;
  END IF;
  SET culprit = LEFT(CONCAT('fencepost: a column in --resource must be an integer, DECIMAL, text or an ENUM, and not generated: ',
    (SELECT _utf8mb4'id' FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM information_schema.columns
      WHERE table_schema = DATABASE() AND table_name = 'accounts' AND column_name = 'id' AND generation_expression = ''
      AND data_type REGEXP '^((tiny|small|medium|big|)int|decimal|(var|)char|(tiny|medium|long|)text|enum)$'))), 128);
  IF culprit IS NOT NULL THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = culprit;
  END IF;
  SET culprit = LEFT(CONCAT('fencepost: a renamed table has the triggers of this name; --undo removes them from it: ',
    (SELECT min(event_object_table) FROM information_schema.triggers WHERE trigger_schema = DATABASE()
      AND trigger_name IN ('fencepost_accounts_fencedupdate', 'fencepost_accounts_fencedupdate2', 'fencepost_accounts_fencedmove', 'fencepost_accounts_fencedmove2', 'fencepost_accounts_fenceddelete', 'fencepost_accounts_fenceddelete2', 'fencepost_accounts_fencedinsert', 'fencepost_accounts_fencedinsert2') AND event_object_table <> 'accounts')), 128);
  IF culprit IS NOT NULL THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = culprit;
  END IF;
END
//
DELIMITER ;

CALL `fencepost_fencing_marks_check`();

DROP PROCEDURE `fencepost_fencing_marks_check`;

-- Names the transaction that has last raised each mark.
CREATE TABLE IF NOT EXISTS `fencepost_notes` (`resource` VARBINARY(640) NOT NULL PRIMARY KEY, `noted_in` VARBINARY(100) NOT NULL) ENGINE = InnoDB;

DROP PROCEDURE IF EXISTS `fencepost_fencing_marks_check`;

-- Fails without the rights that the triggers and procedures need on the notes.
DELIMITER //
CREATE PROCEDURE `fencepost_fencing_marks_check`()
BEGIN
  DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
  DECLARE fencepost_transaction VARBINARY(100);
  DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
  INSERT INTO `fencepost_notes` (`resource`, `noted_in`) VALUES (CONCAT(x'ff', CONNECTION_ID()), coalesce(fencepost_transaction, ''))
    ON DUPLICATE KEY UPDATE `noted_in` = coalesce(fencepost_transaction, '');
  DELETE FROM `fencepost_notes` WHERE `resource` = CONCAT(x'ff', CONNECTION_ID());
END
//
DELIMITER ;

CALL `fencepost_fencing_marks_check`();

DROP PROCEDURE `fencepost_fencing_marks_check`;

-- Protects the marks, and notes each admission.
DELIMITER //
CREATE TRIGGER IF NOT EXISTS `fencepost_note2` AFTER UPDATE ON `fencing_marks` FOR EACH ROW
BEGIN
  DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
  DECLARE fencepost_transaction VARBINARY(100);
  DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
  IF NEW.`token` < OLD.`token` THEN
    SET fencepost_text = CONCAT('fencepost: stale fencing token: presented ', NEW.`token`, ', required ', OLD.`token`);
    SIGNAL SQLSTATE 'ZF001' SET MESSAGE_TEXT = fencepost_text;
  ELSEIF NEW.`resource` <> OLD.`resource` THEN
    SIGNAL SQLSTATE 'ZF004' SET MESSAGE_TEXT = 'fencepost: key change refused: a row stays where its mark is';
  ELSEIF NEW.`issuer` <> OLD.`issuer` THEN
    SIGNAL SQLSTATE 'ZF005' SET MESSAGE_TEXT = 'fencepost: issuer change refused: tokens of two issuers do not compare';
  ELSEIF NEW.`admissions` > OLD.`admissions` THEN
    IF @fencepost_session IS NULL THEN
      SET @fencepost_session = UUID();
    END IF;
    SELECT CONCAT(CAST(@fencepost_session AS BINARY), '/', MAX(EVENT_ID)) INTO fencepost_transaction
      FROM performance_schema.events_transactions_current WHERE THREAD_ID = fencepost_thread AND STATE = 'ACTIVE' LIMIT 1;
    INSERT INTO `fencepost_notes` (`resource`, `noted_in`) VALUES (NEW.`resource`, coalesce(fencepost_transaction, ''))
      ON DUPLICATE KEY UPDATE `noted_in` = coalesce(fencepost_transaction, '');
  END IF;
END
//
DELIMITER ;

DROP TRIGGER IF EXISTS `fencepost_note`;

-- The same under its lasting name.
DELIMITER //
CREATE TRIGGER `fencepost_note` AFTER UPDATE ON `fencing_marks` FOR EACH ROW
BEGIN
  DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
  DECLARE fencepost_transaction VARBINARY(100);
  DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
  IF NEW.`token` < OLD.`token` THEN
    SET fencepost_text = CONCAT('fencepost: stale fencing token: presented ', NEW.`token`, ', required ', OLD.`token`);
    SIGNAL SQLSTATE 'ZF001' SET MESSAGE_TEXT = fencepost_text;
  ELSEIF NEW.`resource` <> OLD.`resource` THEN
    SIGNAL SQLSTATE 'ZF004' SET MESSAGE_TEXT = 'fencepost: key change refused: a row stays where its mark is';
  ELSEIF NEW.`issuer` <> OLD.`issuer` THEN
    SIGNAL SQLSTATE 'ZF005' SET MESSAGE_TEXT = 'fencepost: issuer change refused: tokens of two issuers do not compare';
  ELSEIF NEW.`admissions` > OLD.`admissions` THEN
    IF @fencepost_session IS NULL THEN
      SET @fencepost_session = UUID();
    END IF;
    SELECT CONCAT(CAST(@fencepost_session AS BINARY), '/', MAX(EVENT_ID)) INTO fencepost_transaction
      FROM performance_schema.events_transactions_current WHERE THREAD_ID = fencepost_thread AND STATE = 'ACTIVE' LIMIT 1;
    INSERT INTO `fencepost_notes` (`resource`, `noted_in`) VALUES (NEW.`resource`, coalesce(fencepost_transaction, ''))
      ON DUPLICATE KEY UPDATE `noted_in` = coalesce(fencepost_transaction, '');
  END IF;
END
//
DELIMITER ;

DROP TRIGGER `fencepost_note2`;

-- A mark is never deleted.
DELIMITER //
CREATE TRIGGER IF NOT EXISTS `fencepost_keep2` BEFORE DELETE ON `fencing_marks` FOR EACH ROW
BEGIN
  SIGNAL SQLSTATE 'ZF003' SET MESSAGE_TEXT = 'fencepost: delete refused: with the row, the mark would be forgotten';
END
//
DELIMITER ;

DROP TRIGGER IF EXISTS `fencepost_keep`;

-- The same under its lasting name.
DELIMITER //
CREATE TRIGGER `fencepost_keep` BEFORE DELETE ON `fencing_marks` FOR EACH ROW
BEGIN
  SIGNAL SQLSTATE 'ZF003' SET MESSAGE_TEXT = 'fencepost: delete refused: with the row, the mark would be forgotten';
END
//
DELIMITER ;

DROP TRIGGER `fencepost_keep2`;

-- Fences a transaction without a library.
DELIMITER //
CREATE PROCEDURE IF NOT EXISTS `fencepost_fence`(for_resource TEXT CHARACTER SET utf8mb4,
  by_issuer TEXT CHARACTER SET utf8mb4, with_token BIGINT) SQL SECURITY INVOKER
BEGIN
  DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
  DECLARE mark_issuer VARBINARY(320);
  DECLARE mark_token, seen BIGINT;
  IF coalesce(with_token, 0) < 1 THEN
    SIGNAL SQLSTATE 'ZF002' SET MESSAGE_TEXT = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
  IF coalesce(char_length(for_resource), 0) NOT BETWEEN 1 AND 160 OR length(for_resource) <> length(trim(for_resource))
    OR hex(for_resource) REGEXP '^(..)*([01].|7F)' THEN
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: resource needs 1 to 160 characters, without control characters or blanks at either end';
  END IF;
  IF coalesce(char_length(by_issuer), 0) NOT BETWEEN 1 AND 80 OR length(by_issuer) <> length(trim(by_issuer))
    OR hex(by_issuer) REGEXP '^(..)*([01].|7F)' THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: issuer needs 1 to 80 characters, without control characters or blanks at either end';
  END IF;
  INSERT INTO `fencing_marks` (`resource`, `issuer`, `token`, `admissions`) VALUES (for_resource, by_issuer, 0, 0)
    ON DUPLICATE KEY UPDATE `resource` = `resource`;
  IF ROW_COUNT() > 1 THEN
    SET fencepost_text = LEFT(CONCAT('fencepost: a trigger changes locked marks, which hides old snapshots; remove it from ', 'fencing_marks'), 128);
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = fencepost_text;
  END IF;
  SELECT MAX(`admissions`) INTO seen FROM `fencing_marks` WHERE `resource` = CAST(for_resource AS BINARY) LIMIT 1;
  UPDATE `fencing_marks` SET `token` = with_token, `admissions` = `admissions` + 1 WHERE `resource` = CAST(for_resource AS BINARY)
    AND `issuer` = CAST(by_issuer AS BINARY) AND `token` <= with_token AND `admissions` = seen;
  IF ROW_COUNT() = 0 THEN
    SELECT `issuer`, `token` INTO mark_issuer, mark_token FROM `fencing_marks` WHERE `resource` = CAST(for_resource AS BINARY) LIMIT 1 FOR UPDATE;
    IF mark_issuer <> CAST(by_issuer AS BINARY) THEN
      IF mark_issuer = CAST('memory' AS BINARY) THEN
        SIGNAL SQLSTATE 'ZF005'
          SET MESSAGE_TEXT = 'fencepost: issuer change refused: tokens of two issuers do not compare; a test may have left this mark of the issuer memory';
      END IF;
      SIGNAL SQLSTATE 'ZF005' SET MESSAGE_TEXT = 'fencepost: issuer change refused: tokens of two issuers do not compare';
    ELSEIF mark_token > with_token THEN
      SET fencepost_text = CONCAT('fencepost: stale fencing token: presented ', with_token, ', required ', mark_token);
      SIGNAL SQLSTATE 'ZF001' SET MESSAGE_TEXT = fencepost_text;
    END IF;
    SIGNAL SQLSTATE '40001' SET MESSAGE_TEXT = 'fencepost: the snapshot is older than the mark; roll back, and call fencepost_fence before the first read';
  END IF;
END
//
DELIMITER ;

-- Lets this transaction write without a fence.
DELIMITER //
CREATE PROCEDURE IF NOT EXISTS `fencepost_allow_unfenced`()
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
//
DELIMITER ;

-- Ends that exception.
DELIMITER //
CREATE PROCEDURE IF NOT EXISTS `fencepost_end_unfenced`()
BEGIN
  DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
  DECLARE fencepost_transaction VARBINARY(100);
  DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
  INSERT INTO `fencepost_notes` (`resource`, `noted_in`) VALUES (CONCAT(x'ff', CONNECTION_ID()), coalesce(fencepost_transaction, ''))
    ON DUPLICATE KEY UPDATE `noted_in` = coalesce(fencepost_transaction, '');
  DELETE FROM `fencepost_notes` WHERE `resource` = CONCAT(x'ff', CONNECTION_ID());
END
//
DELIMITER ;

-- Looks for the note of the OLD row of each UPDATE.
DELIMITER //
CREATE TRIGGER IF NOT EXISTS `fencepost_accounts_fencedupdate2` BEFORE UPDATE ON `accounts` FOR EACH ROW
BEGIN
  DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
  DECLARE fencepost_transaction VARBINARY(100);
  DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
  DECLARE fencepost_resource VARCHAR(161) CHARACTER SET utf8mb4;
  DECLARE fencepost_found INT DEFAULT 0;
  DECLARE EXIT HANDLER FOR 1054
    SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = 'fencepost: write without a fence: a column of the resource has changed; print the script again, and apply it';
  IF @fencepost_session IS NULL THEN
    SET @fencepost_session = UUID();
  END IF;
  SELECT CONCAT(CAST(@fencepost_session AS BINARY), '/', MAX(EVENT_ID)) INTO fencepost_transaction
    FROM performance_schema.events_transactions_current WHERE THREAD_ID = fencepost_thread AND STATE = 'ACTIVE' LIMIT 1;
  IF @fencepost_unfenced = fencepost_transaction THEN
    SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
      WHERE `resource` = CONCAT(x'ff', CONNECTION_ID()) AND `noted_in` = fencepost_transaction LIMIT 1;
  END IF;
  IF fencepost_found = 0 THEN
    SET fencepost_resource = LEFT(CONCAT(_utf8mb4'accounts/', CONVERT(OLD.`id` USING utf8mb4)), 161);
    SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
      WHERE `resource` = CAST(fencepost_resource AS BINARY) AND `noted_in` = fencepost_transaction LIMIT 1;
    IF fencepost_found = 0 THEN
      SET fencepost_text = LEFT(CONCAT('fencepost: write without a fence: UPDATE on ', _utf8mb4'accounts', CASE
        WHEN fencepost_transaction IS NULL THEN ' cannot be checked: performance_schema records no transaction'
        WHEN fencepost_resource IS NULL THEN ' has a row without a resource, because a column is NULL'
        ELSE CONCAT(' needs the resource "', fencepost_resource, '"; fence this transaction first') END), 128);
      SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = fencepost_text;
    END IF;
  END IF;
END
//
DELIMITER ;

DROP TRIGGER IF EXISTS `fencepost_accounts_fencedupdate`;

-- The same under its lasting name.
DELIMITER //
CREATE TRIGGER `fencepost_accounts_fencedupdate` BEFORE UPDATE ON `accounts` FOR EACH ROW
BEGIN
  DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
  DECLARE fencepost_transaction VARBINARY(100);
  DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
  DECLARE fencepost_resource VARCHAR(161) CHARACTER SET utf8mb4;
  DECLARE fencepost_found INT DEFAULT 0;
  DECLARE EXIT HANDLER FOR 1054
    SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = 'fencepost: write without a fence: a column of the resource has changed; print the script again, and apply it';
  IF @fencepost_session IS NULL THEN
    SET @fencepost_session = UUID();
  END IF;
  SELECT CONCAT(CAST(@fencepost_session AS BINARY), '/', MAX(EVENT_ID)) INTO fencepost_transaction
    FROM performance_schema.events_transactions_current WHERE THREAD_ID = fencepost_thread AND STATE = 'ACTIVE' LIMIT 1;
  IF @fencepost_unfenced = fencepost_transaction THEN
    SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
      WHERE `resource` = CONCAT(x'ff', CONNECTION_ID()) AND `noted_in` = fencepost_transaction LIMIT 1;
  END IF;
  IF fencepost_found = 0 THEN
    SET fencepost_resource = LEFT(CONCAT(_utf8mb4'accounts/', CONVERT(OLD.`id` USING utf8mb4)), 161);
    SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
      WHERE `resource` = CAST(fencepost_resource AS BINARY) AND `noted_in` = fencepost_transaction LIMIT 1;
    IF fencepost_found = 0 THEN
      SET fencepost_text = LEFT(CONCAT('fencepost: write without a fence: UPDATE on ', _utf8mb4'accounts', CASE
        WHEN fencepost_transaction IS NULL THEN ' cannot be checked: performance_schema records no transaction'
        WHEN fencepost_resource IS NULL THEN ' has a row without a resource, because a column is NULL'
        ELSE CONCAT(' needs the resource "', fencepost_resource, '"; fence this transaction first') END), 128);
      SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = fencepost_text;
    END IF;
  END IF;
END
//
DELIMITER ;

DROP TRIGGER `fencepost_accounts_fencedupdate2`;

-- Looks for the note of the NEW row of each UPDATE.
DELIMITER //
CREATE TRIGGER IF NOT EXISTS `fencepost_accounts_fencedmove2` AFTER UPDATE ON `accounts` FOR EACH ROW
BEGIN
  IF NOT (CAST(LEFT(CONCAT(_utf8mb4'accounts/', CONVERT(OLD.`id` USING utf8mb4)), 161) AS BINARY)
    <=> CAST(LEFT(CONCAT(_utf8mb4'accounts/', CONVERT(NEW.`id` USING utf8mb4)), 161) AS BINARY)) THEN
    BEGIN
      DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
      DECLARE fencepost_transaction VARBINARY(100);
      DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
      DECLARE fencepost_resource VARCHAR(161) CHARACTER SET utf8mb4;
      DECLARE fencepost_found INT DEFAULT 0;
      DECLARE EXIT HANDLER FOR 1054
        SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = 'fencepost: write without a fence: a column of the resource has changed; print the script again, and apply it';
      IF @fencepost_session IS NULL THEN
        SET @fencepost_session = UUID();
      END IF;
      SELECT CONCAT(CAST(@fencepost_session AS BINARY), '/', MAX(EVENT_ID)) INTO fencepost_transaction
        FROM performance_schema.events_transactions_current WHERE THREAD_ID = fencepost_thread AND STATE = 'ACTIVE' LIMIT 1;
      IF @fencepost_unfenced = fencepost_transaction THEN
        SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
          WHERE `resource` = CONCAT(x'ff', CONNECTION_ID()) AND `noted_in` = fencepost_transaction LIMIT 1;
      END IF;
      IF fencepost_found = 0 THEN
        SET fencepost_resource = LEFT(CONCAT(_utf8mb4'accounts/', CONVERT(NEW.`id` USING utf8mb4)), 161);
        SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
          WHERE `resource` = CAST(fencepost_resource AS BINARY) AND `noted_in` = fencepost_transaction LIMIT 1;
        IF fencepost_found = 0 THEN
          SET fencepost_text = LEFT(CONCAT('fencepost: write without a fence: UPDATE on ', _utf8mb4'accounts', CASE
            WHEN fencepost_transaction IS NULL THEN ' cannot be checked: performance_schema records no transaction'
            WHEN fencepost_resource IS NULL THEN ' has a row without a resource, because a column is NULL'
            ELSE CONCAT(' needs the resource "', fencepost_resource, '"; fence this transaction first') END), 128);
          SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = fencepost_text;
        END IF;
      END IF;
    END;
  END IF;
END
//
DELIMITER ;

DROP TRIGGER IF EXISTS `fencepost_accounts_fencedmove`;

-- The same under its lasting name.
DELIMITER //
CREATE TRIGGER `fencepost_accounts_fencedmove` AFTER UPDATE ON `accounts` FOR EACH ROW
BEGIN
  IF NOT (CAST(LEFT(CONCAT(_utf8mb4'accounts/', CONVERT(OLD.`id` USING utf8mb4)), 161) AS BINARY)
    <=> CAST(LEFT(CONCAT(_utf8mb4'accounts/', CONVERT(NEW.`id` USING utf8mb4)), 161) AS BINARY)) THEN
    BEGIN
      DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
      DECLARE fencepost_transaction VARBINARY(100);
      DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
      DECLARE fencepost_resource VARCHAR(161) CHARACTER SET utf8mb4;
      DECLARE fencepost_found INT DEFAULT 0;
      DECLARE EXIT HANDLER FOR 1054
        SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = 'fencepost: write without a fence: a column of the resource has changed; print the script again, and apply it';
      IF @fencepost_session IS NULL THEN
        SET @fencepost_session = UUID();
      END IF;
      SELECT CONCAT(CAST(@fencepost_session AS BINARY), '/', MAX(EVENT_ID)) INTO fencepost_transaction
        FROM performance_schema.events_transactions_current WHERE THREAD_ID = fencepost_thread AND STATE = 'ACTIVE' LIMIT 1;
      IF @fencepost_unfenced = fencepost_transaction THEN
        SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
          WHERE `resource` = CONCAT(x'ff', CONNECTION_ID()) AND `noted_in` = fencepost_transaction LIMIT 1;
      END IF;
      IF fencepost_found = 0 THEN
        SET fencepost_resource = LEFT(CONCAT(_utf8mb4'accounts/', CONVERT(NEW.`id` USING utf8mb4)), 161);
        SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
          WHERE `resource` = CAST(fencepost_resource AS BINARY) AND `noted_in` = fencepost_transaction LIMIT 1;
        IF fencepost_found = 0 THEN
          SET fencepost_text = LEFT(CONCAT('fencepost: write without a fence: UPDATE on ', _utf8mb4'accounts', CASE
            WHEN fencepost_transaction IS NULL THEN ' cannot be checked: performance_schema records no transaction'
            WHEN fencepost_resource IS NULL THEN ' has a row without a resource, because a column is NULL'
            ELSE CONCAT(' needs the resource "', fencepost_resource, '"; fence this transaction first') END), 128);
          SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = fencepost_text;
        END IF;
      END IF;
    END;
  END IF;
END
//
DELIMITER ;

DROP TRIGGER `fencepost_accounts_fencedmove2`;

-- Looks for the note of the OLD row of each DELETE.
DELIMITER //
CREATE TRIGGER IF NOT EXISTS `fencepost_accounts_fenceddelete2` BEFORE DELETE ON `accounts` FOR EACH ROW
BEGIN
  DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
  DECLARE fencepost_transaction VARBINARY(100);
  DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
  DECLARE fencepost_resource VARCHAR(161) CHARACTER SET utf8mb4;
  DECLARE fencepost_found INT DEFAULT 0;
  DECLARE EXIT HANDLER FOR 1054
    SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = 'fencepost: write without a fence: a column of the resource has changed; print the script again, and apply it';
  IF @fencepost_session IS NULL THEN
    SET @fencepost_session = UUID();
  END IF;
  SELECT CONCAT(CAST(@fencepost_session AS BINARY), '/', MAX(EVENT_ID)) INTO fencepost_transaction
    FROM performance_schema.events_transactions_current WHERE THREAD_ID = fencepost_thread AND STATE = 'ACTIVE' LIMIT 1;
  IF @fencepost_unfenced = fencepost_transaction THEN
    SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
      WHERE `resource` = CONCAT(x'ff', CONNECTION_ID()) AND `noted_in` = fencepost_transaction LIMIT 1;
  END IF;
  IF fencepost_found = 0 THEN
    SET fencepost_resource = LEFT(CONCAT(_utf8mb4'accounts/', CONVERT(OLD.`id` USING utf8mb4)), 161);
    SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
      WHERE `resource` = CAST(fencepost_resource AS BINARY) AND `noted_in` = fencepost_transaction LIMIT 1;
    IF fencepost_found = 0 THEN
      SET fencepost_text = LEFT(CONCAT('fencepost: write without a fence: DELETE on ', _utf8mb4'accounts', CASE
        WHEN fencepost_transaction IS NULL THEN ' cannot be checked: performance_schema records no transaction'
        WHEN fencepost_resource IS NULL THEN ' has a row without a resource, because a column is NULL'
        ELSE CONCAT(' needs the resource "', fencepost_resource, '"; fence this transaction first') END), 128);
      SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = fencepost_text;
    END IF;
  END IF;
END
//
DELIMITER ;

DROP TRIGGER IF EXISTS `fencepost_accounts_fenceddelete`;

-- The same under its lasting name.
DELIMITER //
CREATE TRIGGER `fencepost_accounts_fenceddelete` BEFORE DELETE ON `accounts` FOR EACH ROW
BEGIN
  DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
  DECLARE fencepost_transaction VARBINARY(100);
  DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
  DECLARE fencepost_resource VARCHAR(161) CHARACTER SET utf8mb4;
  DECLARE fencepost_found INT DEFAULT 0;
  DECLARE EXIT HANDLER FOR 1054
    SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = 'fencepost: write without a fence: a column of the resource has changed; print the script again, and apply it';
  IF @fencepost_session IS NULL THEN
    SET @fencepost_session = UUID();
  END IF;
  SELECT CONCAT(CAST(@fencepost_session AS BINARY), '/', MAX(EVENT_ID)) INTO fencepost_transaction
    FROM performance_schema.events_transactions_current WHERE THREAD_ID = fencepost_thread AND STATE = 'ACTIVE' LIMIT 1;
  IF @fencepost_unfenced = fencepost_transaction THEN
    SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
      WHERE `resource` = CONCAT(x'ff', CONNECTION_ID()) AND `noted_in` = fencepost_transaction LIMIT 1;
  END IF;
  IF fencepost_found = 0 THEN
    SET fencepost_resource = LEFT(CONCAT(_utf8mb4'accounts/', CONVERT(OLD.`id` USING utf8mb4)), 161);
    SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
      WHERE `resource` = CAST(fencepost_resource AS BINARY) AND `noted_in` = fencepost_transaction LIMIT 1;
    IF fencepost_found = 0 THEN
      SET fencepost_text = LEFT(CONCAT('fencepost: write without a fence: DELETE on ', _utf8mb4'accounts', CASE
        WHEN fencepost_transaction IS NULL THEN ' cannot be checked: performance_schema records no transaction'
        WHEN fencepost_resource IS NULL THEN ' has a row without a resource, because a column is NULL'
        ELSE CONCAT(' needs the resource "', fencepost_resource, '"; fence this transaction first') END), 128);
      SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = fencepost_text;
    END IF;
  END IF;
END
//
DELIMITER ;

DROP TRIGGER `fencepost_accounts_fenceddelete2`;

-- Looks for the note of the NEW row of each INSERT.
DELIMITER //
CREATE TRIGGER IF NOT EXISTS `fencepost_accounts_fencedinsert2` AFTER INSERT ON `accounts` FOR EACH ROW
BEGIN
  DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
  DECLARE fencepost_transaction VARBINARY(100);
  DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
  DECLARE fencepost_resource VARCHAR(161) CHARACTER SET utf8mb4;
  DECLARE fencepost_found INT DEFAULT 0;
  DECLARE EXIT HANDLER FOR 1054
    SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = 'fencepost: write without a fence: a column of the resource has changed; print the script again, and apply it';
  IF @fencepost_session IS NULL THEN
    SET @fencepost_session = UUID();
  END IF;
  SELECT CONCAT(CAST(@fencepost_session AS BINARY), '/', MAX(EVENT_ID)) INTO fencepost_transaction
    FROM performance_schema.events_transactions_current WHERE THREAD_ID = fencepost_thread AND STATE = 'ACTIVE' LIMIT 1;
  IF @fencepost_unfenced = fencepost_transaction THEN
    SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
      WHERE `resource` = CONCAT(x'ff', CONNECTION_ID()) AND `noted_in` = fencepost_transaction LIMIT 1;
  END IF;
  IF fencepost_found = 0 THEN
    SET fencepost_resource = LEFT(CONCAT(_utf8mb4'accounts/', CONVERT(NEW.`id` USING utf8mb4)), 161);
    SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
      WHERE `resource` = CAST(fencepost_resource AS BINARY) AND `noted_in` = fencepost_transaction LIMIT 1;
    IF fencepost_found = 0 THEN
      SET fencepost_text = LEFT(CONCAT('fencepost: write without a fence: INSERT on ', _utf8mb4'accounts', CASE
        WHEN fencepost_transaction IS NULL THEN ' cannot be checked: performance_schema records no transaction'
        WHEN fencepost_resource IS NULL THEN ' has a row without a resource, because a column is NULL'
        ELSE CONCAT(' needs the resource "', fencepost_resource, '"; fence this transaction first') END), 128);
      SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = fencepost_text;
    END IF;
  END IF;
END
//
DELIMITER ;

DROP TRIGGER IF EXISTS `fencepost_accounts_fencedinsert`;

-- The same under its lasting name.
DELIMITER //
CREATE TRIGGER `fencepost_accounts_fencedinsert` AFTER INSERT ON `accounts` FOR EACH ROW
BEGIN
  DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
  DECLARE fencepost_transaction VARBINARY(100);
  DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;
  DECLARE fencepost_resource VARCHAR(161) CHARACTER SET utf8mb4;
  DECLARE fencepost_found INT DEFAULT 0;
  DECLARE EXIT HANDLER FOR 1054
    SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = 'fencepost: write without a fence: a column of the resource has changed; print the script again, and apply it';
  IF @fencepost_session IS NULL THEN
    SET @fencepost_session = UUID();
  END IF;
  SELECT CONCAT(CAST(@fencepost_session AS BINARY), '/', MAX(EVENT_ID)) INTO fencepost_transaction
    FROM performance_schema.events_transactions_current WHERE THREAD_ID = fencepost_thread AND STATE = 'ACTIVE' LIMIT 1;
  IF @fencepost_unfenced = fencepost_transaction THEN
    SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
      WHERE `resource` = CONCAT(x'ff', CONNECTION_ID()) AND `noted_in` = fencepost_transaction LIMIT 1;
  END IF;
  IF fencepost_found = 0 THEN
    SET fencepost_resource = LEFT(CONCAT(_utf8mb4'accounts/', CONVERT(NEW.`id` USING utf8mb4)), 161);
    SELECT count(*) INTO fencepost_found FROM `fencepost_notes`
      WHERE `resource` = CAST(fencepost_resource AS BINARY) AND `noted_in` = fencepost_transaction LIMIT 1;
    IF fencepost_found = 0 THEN
      SET fencepost_text = LEFT(CONCAT('fencepost: write without a fence: INSERT on ', _utf8mb4'accounts', CASE
        WHEN fencepost_transaction IS NULL THEN ' cannot be checked: performance_schema records no transaction'
        WHEN fencepost_resource IS NULL THEN ' has a row without a resource, because a column is NULL'
        ELSE CONCAT(' needs the resource "', fencepost_resource, '"; fence this transaction first') END), 128);
      SIGNAL SQLSTATE 'ZF006' SET MESSAGE_TEXT = fencepost_text;
    END IF;
  END IF;
END
//
DELIMITER ;

DROP TRIGGER `fencepost_accounts_fencedinsert2`;

SET lock_wait_timeout = @fencepost_timeout;
