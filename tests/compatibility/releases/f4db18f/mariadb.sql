DO -- This fails if a tool joins the lines, which would turn the script into a comment.
  0;
DROP PROCEDURE IF EXISTS `fencepost_accounts_check`;
DELIMITER //
CREATE PROCEDURE `fencepost_accounts_check`()
BEGIN
  DO (SELECT count(*) FROM `accounts` WHERE FALSE);
  IF NOT EXISTS (SELECT 1 FROM information_schema.tables t JOIN information_schema.engines e ON e.engine = t.engine
      WHERE table_schema = DATABASE() AND table_name = 'accounts' AND e.transactions = 'YES') THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the table is a view, or its engine has no transactions and would keep half of a refused statement';
  END IF;
  IF NOT EXISTS (SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'accounts' AND column_name = 'fencing_token'
      AND data_type = 'bigint' AND column_type NOT LIKE '%unsigned%' AND is_nullable = 'NO'
      AND coalesce(generation_expression, '') = '') THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the token column must exist, as BIGINT NOT NULL and not generated; --add-column creates it';
  END IF;
  IF (SELECT count(*) FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'accounts' AND column_name IN ('id')) < 1 THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the key columns do not exist; name them with --key';
  END IF;
  IF NOT EXISTS (SELECT 1 FROM information_schema.statistics WHERE table_schema = DATABASE() AND table_name = 'accounts' AND non_unique = 0
      AND coalesce(column_name, '') NOT IN (SELECT column_name FROM information_schema.columns
        WHERE table_schema = DATABASE() AND table_name = 'accounts' AND generation_expression = 'ROW END')
      GROUP BY index_name HAVING count(*) = 1 AND sum(column_name IN ('id') AND sub_part IS NULL AND nullable <> 'YES') = 1) THEN
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the key is not a primary key, nor a unique key of whole columns that are NOT NULL; name one with --key';
  END IF;
  IF EXISTS (SELECT 1 FROM information_schema.referential_constraints r WHERE r.constraint_schema = DATABASE() AND r.table_name = 'accounts'
      AND (r.delete_rule = 'CASCADE' OR (r.update_rule IN ('CASCADE', 'SET NULL') OR r.delete_rule = 'SET NULL')
      AND r.constraint_name IN (SELECT constraint_name
      FROM information_schema.key_column_usage WHERE table_schema = DATABASE() AND table_name = 'accounts' AND column_name IN ('id')))) THEN
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: a foreign key with CASCADE or SET NULL frees a key without a trigger, which loses its mark; use RESTRICT';
  END IF;
  IF EXISTS (SELECT 1 FROM information_schema.triggers WHERE trigger_schema = DATABASE() AND event_object_table <> 'accounts'
      AND trigger_name IN ('fencepost_accounts_update', 'fencepost_accounts_insert', 'fencepost_accounts_delete', 'fencepost_accounts_keep', 'fencepost_accounts_judge')) THEN
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: a renamed table still has the triggers of this one; apply the script of --undo first, which removes them';
  END IF;
  IF VERSION() LIKE '%MariaDB%' AND ((SELECT count(DISTINCT privilege_type) FROM (SELECT grantee, privilege_type FROM information_schema.user_privileges
      UNION ALL SELECT grantee, privilege_type FROM information_schema.schema_privileges WHERE DATABASE() LIKE table_schema
      UNION ALL SELECT grantee, privilege_type FROM information_schema.table_privileges WHERE table_schema = DATABASE() AND table_name = 'accounts') AS granted
    WHERE REPLACE(grantee, '''', '') = CURRENT_USER() AND privilege_type IN ('TRIGGER', 'SELECT')) < 2
    OR (SELECT count(DISTINCT privilege_type) FROM (SELECT grantee, privilege_type FROM information_schema.user_privileges
      UNION ALL SELECT grantee, privilege_type FROM information_schema.schema_privileges WHERE DATABASE() LIKE table_schema
      UNION ALL SELECT grantee, privilege_type FROM information_schema.table_privileges WHERE table_schema = DATABASE() AND table_name = 'fencepost_accounts_marks') AS granted
    WHERE REPLACE(grantee, '''', '') = CURRENT_USER() AND privilege_type IN ('SELECT', 'INSERT', 'UPDATE')) < 3) THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: triggers run without roles: grant TRIGGER, SELECT, INSERT and UPDATE to this account itself';
  END IF;
END
//
DELIMITER ;
CALL `fencepost_accounts_check`();
DROP PROCEDURE `fencepost_accounts_check`;
CREATE TABLE IF NOT EXISTS `fencepost_accounts_marks` (PRIMARY KEY (`id`)) ENGINE = InnoDB
  AS SELECT `id`, `fencing_token` FROM `accounts` WHERE FALSE;
DROP PROCEDURE IF EXISTS `fencepost_accounts_check`;
DELIMITER //
CREATE PROCEDURE `fencepost_accounts_check`()
BEGIN
  DECLARE fencepost_old VARCHAR(64) CHARACTER SET utf8mb4;
  IF (SELECT count(*) FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'fencepost_accounts_marks') <> 2 THEN
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the table of marks is for other columns; use the earlier --key and --token-column, or migrate that table';
  END IF;
  SET fencepost_old = coalesce((SELECT column_name
    FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'fencepost_accounts_marks' AND column_name = 'id'),
    (SELECT column_name FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'fencepost_accounts_marks' AND ordinal_position = 1
      AND column_name NOT IN (SELECT column_name FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'accounts')));
  IF fencepost_old IS NULL THEN
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the table of marks is for other columns; use the earlier --key and --token-column, or migrate that table';
  END IF;
  IF NOT ((SELECT CONCAT(CONVERT(column_type USING utf8mb4), coalesce(CONCAT(' COLLATE ', collation_name), ''))
    FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'accounts' AND column_name = 'id')
      <=> (SELECT CONCAT(CONVERT(column_type USING utf8mb4), coalesce(CONCAT(' COLLATE ', collation_name), ''))
        FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'fencepost_accounts_marks' AND column_name = 'id')) THEN
    SET @fencepost_alter = CONCAT('ALTER TABLE `fencepost_accounts_marks` CHANGE `', REPLACE(fencepost_old, '`', '``'), '` `id` ',
      (SELECT CONCAT(CONVERT(column_type USING utf8mb4), coalesce(CONCAT(' COLLATE ', collation_name), ''))
        FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'accounts' AND column_name = 'id'), ' NOT NULL');
    PREPARE fencepost_alter FROM @fencepost_alter;
    EXECUTE fencepost_alter;
    DEALLOCATE PREPARE fencepost_alter;
  END IF;
  SET fencepost_old = coalesce((SELECT column_name
    FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'fencepost_accounts_marks' AND column_name = 'fencing_token'),
    (SELECT column_name FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'fencepost_accounts_marks' AND ordinal_position = 2
      AND column_name NOT IN (SELECT column_name FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'accounts')));
  IF fencepost_old IS NULL THEN
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the table of marks is for other columns; use the earlier --key and --token-column, or migrate that table';
  END IF;
  IF NOT ((SELECT CONCAT(CONVERT(column_type USING utf8mb4), coalesce(CONCAT(' COLLATE ', collation_name), ''))
    FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'accounts' AND column_name = 'fencing_token')
      <=> (SELECT CONCAT(CONVERT(column_type USING utf8mb4), coalesce(CONCAT(' COLLATE ', collation_name), ''))
        FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'fencepost_accounts_marks' AND column_name = 'fencing_token')) THEN
    SET @fencepost_alter = CONCAT('ALTER TABLE `fencepost_accounts_marks` CHANGE `', REPLACE(fencepost_old, '`', '``'), '` `fencing_token` ',
      (SELECT CONCAT(CONVERT(column_type USING utf8mb4), coalesce(CONCAT(' COLLATE ', collation_name), ''))
        FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'accounts' AND column_name = 'fencing_token'), ' NOT NULL');
    PREPARE fencepost_alter FROM @fencepost_alter;
    EXECUTE fencepost_alter;
    DEALLOCATE PREPARE fencepost_alter;
  END IF;
  INSERT INTO `fencepost_accounts_marks` (`id`, `fencing_token`) SELECT `id`, `fencing_token` FROM `fencepost_accounts_marks` WHERE FALSE;
  UPDATE `fencepost_accounts_marks` SET `fencing_token` = 0 WHERE FALSE;
END
//
DELIMITER ;
CALL `fencepost_accounts_check`();
DROP PROCEDURE `fencepost_accounts_check`;
LOCK TABLES `accounts` WRITE, `fencepost_accounts_marks` WRITE;
CREATE TRIGGER /*!80029 IF NOT EXISTS */ /*M! IF NOT EXISTS */ `fencepost_accounts_noupdate` BEFORE UPDATE ON `accounts` FOR EACH ROW
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the script of fencepost guard sql stopped half-way, so apply it again';
CREATE TRIGGER /*!80029 IF NOT EXISTS */ /*M! IF NOT EXISTS */ `fencepost_accounts_noinsert` BEFORE INSERT ON `accounts` FOR EACH ROW
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the script of fencepost guard sql stopped half-way, so apply it again';
CREATE TRIGGER /*!80029 IF NOT EXISTS */ /*M! IF NOT EXISTS */ `fencepost_accounts_nodelete` BEFORE DELETE ON `accounts` FOR EACH ROW
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the script of fencepost guard sql stopped half-way, so apply it again';
DROP TRIGGER IF EXISTS `fencepost_accounts_update`;
DELIMITER //
CREATE TRIGGER `fencepost_accounts_update` BEFORE UPDATE ON `accounts` FOR EACH ROW
BEGIN
  DECLARE fencepost_text VARCHAR(128);
  DECLARE fencepost_mark BIGINT;
  DECLARE EXIT HANDLER FOR 1054, 1264, 1265, 1292, 1366, 1406, 1267
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
  IF NEW.`fencing_token` IS NULL OR NEW.`fencing_token` < 0 THEN
    SIGNAL SQLSTATE 'ZF002' SET MESSAGE_TEXT = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
  IF NEW.`fencing_token` < OLD.`fencing_token` THEN
    SET fencepost_text = CONCAT('fencepost: stale fencing token: presented ', NEW.`fencing_token`, ', required ', OLD.`fencing_token`);
    SIGNAL SQLSTATE 'ZF001' SET MESSAGE_TEXT = fencepost_text;
  END IF;
  IF NOT (OLD.`id` <=> NEW.`id`) THEN
    SIGNAL SQLSTATE 'ZF004' SET MESSAGE_TEXT = 'fencepost: key change refused: a row stays where its mark is';
  END IF;
END
//
DELIMITER ;
DROP TRIGGER IF EXISTS `fencepost_accounts_insert`;
DELIMITER //
CREATE TRIGGER `fencepost_accounts_insert` BEFORE INSERT ON `accounts` FOR EACH ROW
BEGIN
  DECLARE fencepost_text VARCHAR(128);
  DECLARE fencepost_mark BIGINT;
  DECLARE EXIT HANDLER FOR 1054, 1264, 1265, 1292, 1366, 1406, 1267
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
  IF NEW.`fencing_token` IS NULL OR NEW.`fencing_token` < 0 THEN
    SIGNAL SQLSTATE 'ZF002' SET MESSAGE_TEXT = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
  IF CAST(NEW.`id` AS BINARY) NOT IN ('', '0') THEN
    INSERT INTO `fencepost_accounts_marks` (`id`, `fencing_token`) VALUES (NEW.`id`, 0)
      ON DUPLICATE KEY UPDATE `fencing_token` = GREATEST(`fencing_token`, 0);
    SELECT m.`fencing_token` INTO fencepost_mark FROM `fencepost_accounts_marks` AS m WHERE m.`id` = NEW.`id` AND COLLATION(m.`id`) = COLLATION(NEW.`id`) FOR UPDATE;
    IF NEW.`fencing_token` < fencepost_mark THEN
      IF NOT EXISTS (SELECT 1 FROM `accounts` AS m WHERE m.`id` = NEW.`id` LOCK IN SHARE MODE) THEN
        SET fencepost_text = CONCAT('fencepost: stale fencing token: presented ', NEW.`fencing_token`, ', required ', fencepost_mark);
        SIGNAL SQLSTATE 'ZF001' SET MESSAGE_TEXT = fencepost_text;
      END IF;
    END IF;
  END IF;
END
//
DELIMITER ;
DROP TRIGGER IF EXISTS `fencepost_accounts_keep`;
DELIMITER //
CREATE TRIGGER `fencepost_accounts_keep` AFTER DELETE ON `accounts` FOR EACH ROW
BEGIN
  DECLARE fencepost_text VARCHAR(128);
  DECLARE fencepost_mark BIGINT;
  DECLARE EXIT HANDLER FOR 1054, 1264, 1265, 1292, 1366, 1406, 1267
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
  INSERT INTO `fencepost_accounts_marks` (`id`, `fencing_token`) VALUES (OLD.`id`, OLD.`fencing_token`)
    ON DUPLICATE KEY UPDATE `fencing_token` = GREATEST(`fencing_token`, OLD.`fencing_token`);
  SELECT m.`fencing_token` INTO fencepost_mark FROM `fencepost_accounts_marks` AS m WHERE m.`id` = OLD.`id` AND COLLATION(m.`id`) = COLLATION(OLD.`id`) FOR UPDATE;
  IF fencepost_mark IS NULL THEN
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
  END IF;
END
//
DELIMITER ;
DROP TRIGGER IF EXISTS `fencepost_accounts_judge`;
DELIMITER //
CREATE TRIGGER `fencepost_accounts_judge` AFTER INSERT ON `accounts` FOR EACH ROW
BEGIN
  DECLARE fencepost_text VARCHAR(128);
  DECLARE fencepost_mark BIGINT;
  DECLARE EXIT HANDLER FOR 1054, 1264, 1265, 1292, 1366, 1406, 1267
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
  INSERT INTO `fencepost_accounts_marks` (`id`, `fencing_token`) VALUES (NEW.`id`, 0)
    ON DUPLICATE KEY UPDATE `fencing_token` = GREATEST(`fencing_token`, 0);
  SELECT m.`fencing_token` INTO fencepost_mark FROM `fencepost_accounts_marks` AS m WHERE m.`id` = NEW.`id` AND COLLATION(m.`id`) = COLLATION(NEW.`id`) FOR UPDATE;
  IF fencepost_mark IS NULL THEN
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
  END IF;
  IF NEW.`fencing_token` < fencepost_mark THEN
    SET fencepost_text = CONCAT('fencepost: stale fencing token: presented ', NEW.`fencing_token`, ', required ', fencepost_mark);
    SIGNAL SQLSTATE 'ZF001' SET MESSAGE_TEXT = fencepost_text;
  END IF;
  UPDATE `fencepost_accounts_marks` AS m SET m.`fencing_token` = NEW.`fencing_token` WHERE m.`id` = NEW.`id`;
END
//
DELIMITER ;
DROP TRIGGER IF EXISTS `fencepost_accounts_delete`;
DROP TRIGGER IF EXISTS `fencepost_accounts_noupdate`;
DROP TRIGGER IF EXISTS `fencepost_accounts_noinsert`;
DROP TRIGGER IF EXISTS `fencepost_accounts_nodelete`;
UNLOCK TABLES;
DO -- This fails if a tool joins the lines, which would turn the script into a comment.
  0;
CREATE TABLE IF NOT EXISTS `marks` (
  `resource` VARBINARY(640) NOT NULL PRIMARY KEY,
  `issuer` VARBINARY(320) NOT NULL,
  `token` BIGINT NOT NULL CHECK (`token` >= 0),
  `admissions` BIGINT NOT NULL
) ENGINE = InnoDB;
DROP PROCEDURE IF EXISTS `fencepost_marks_check`;
DELIMITER //
CREATE PROCEDURE `fencepost_marks_check`()
BEGIN
  DO (SELECT count(*) FROM `marks` WHERE FALSE);
  IF NOT EXISTS (SELECT 1 FROM information_schema.tables t JOIN information_schema.engines e ON e.engine = t.engine
      WHERE table_schema = DATABASE() AND table_name = 'marks' AND e.transactions = 'YES') THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the table is a view, or its engine has no transactions and would keep half of a refused statement';
  END IF;
  IF NOT EXISTS (SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'marks' AND column_name = 'token'
      AND data_type = 'bigint' AND column_type NOT LIKE '%unsigned%' AND is_nullable = 'NO'
      AND coalesce(generation_expression, '') = '') THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the token column must exist, as BIGINT NOT NULL and not generated; --add-column creates it';
  END IF;
  IF (SELECT count(*) FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'marks' AND column_name IN ('resource', 'issuer')) < 2 THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the key columns do not exist; name them with --key';
  END IF;
  IF NOT EXISTS (SELECT 1 FROM information_schema.statistics WHERE table_schema = DATABASE() AND table_name = 'marks' AND non_unique = 0
      AND coalesce(column_name, '') NOT IN (SELECT column_name FROM information_schema.columns
        WHERE table_schema = DATABASE() AND table_name = 'marks' AND generation_expression = 'ROW END')
      GROUP BY index_name HAVING count(*) = 1 AND sum(column_name IN ('resource') AND sub_part IS NULL) = 1) THEN
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the key is not a primary key, nor a unique key of whole columns; name one with --key';
  END IF;
  IF EXISTS (SELECT 1 FROM information_schema.referential_constraints r WHERE r.constraint_schema = DATABASE() AND r.table_name = 'marks'
      AND (r.delete_rule = 'CASCADE' OR (r.update_rule IN ('CASCADE', 'SET NULL') OR r.delete_rule = 'SET NULL')
      AND r.constraint_name IN (SELECT constraint_name
      FROM information_schema.key_column_usage WHERE table_schema = DATABASE() AND table_name = 'marks' AND column_name IN ('resource')))) THEN
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: a foreign key with CASCADE or SET NULL frees a key without a trigger, which loses its mark; use RESTRICT';
  END IF;
  IF EXISTS (SELECT 1 FROM information_schema.triggers WHERE trigger_schema = DATABASE() AND event_object_table <> 'marks'
      AND trigger_name IN ('fencepost_marks_update', 'fencepost_marks_insert', 'fencepost_marks_delete', 'fencepost_marks_keep', 'fencepost_marks_judge')) THEN
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: a renamed table still has the triggers of this one; apply the script of --undo first, which removes them';
  END IF;
  IF VERSION() LIKE '%MariaDB%' AND ((SELECT count(DISTINCT privilege_type) FROM (SELECT grantee, privilege_type FROM information_schema.user_privileges
      UNION ALL SELECT grantee, privilege_type FROM information_schema.schema_privileges WHERE DATABASE() LIKE table_schema
      UNION ALL SELECT grantee, privilege_type FROM information_schema.table_privileges WHERE table_schema = DATABASE() AND table_name = 'marks') AS granted
    WHERE REPLACE(grantee, '''', '') = CURRENT_USER() AND privilege_type IN ('TRIGGER', 'SELECT')) < 2) THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: triggers run without roles: grant TRIGGER, SELECT, INSERT and UPDATE to this account itself';
  END IF;
END
//
DELIMITER ;
CALL `fencepost_marks_check`();
DROP PROCEDURE `fencepost_marks_check`;
LOCK TABLES `marks` WRITE;
CREATE TRIGGER /*!80029 IF NOT EXISTS */ /*M! IF NOT EXISTS */ `fencepost_marks_noupdate` BEFORE UPDATE ON `marks` FOR EACH ROW
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the script of fencepost guard sql stopped half-way, so apply it again';
CREATE TRIGGER /*!80029 IF NOT EXISTS */ /*M! IF NOT EXISTS */ `fencepost_marks_noinsert` BEFORE INSERT ON `marks` FOR EACH ROW
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the script of fencepost guard sql stopped half-way, so apply it again';
CREATE TRIGGER /*!80029 IF NOT EXISTS */ /*M! IF NOT EXISTS */ `fencepost_marks_nodelete` BEFORE DELETE ON `marks` FOR EACH ROW
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the script of fencepost guard sql stopped half-way, so apply it again';
DROP TRIGGER IF EXISTS `fencepost_marks_update`;
DELIMITER //
CREATE TRIGGER `fencepost_marks_update` BEFORE UPDATE ON `marks` FOR EACH ROW
BEGIN
  DECLARE fencepost_text VARCHAR(128);
  DECLARE fencepost_mark BIGINT;
  DECLARE EXIT HANDLER FOR 1054, 1264, 1265, 1292, 1366, 1406, 1267
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
  IF NEW.`token` IS NULL OR NEW.`token` < 0 THEN
    SIGNAL SQLSTATE 'ZF002' SET MESSAGE_TEXT = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
  IF NEW.`token` < OLD.`token` THEN
    SET fencepost_text = CONCAT('fencepost: stale fencing token: presented ', NEW.`token`, ', required ', OLD.`token`);
    SIGNAL SQLSTATE 'ZF001' SET MESSAGE_TEXT = fencepost_text;
  END IF;
  IF NOT (OLD.`resource` <=> NEW.`resource`) THEN
    SIGNAL SQLSTATE 'ZF004' SET MESSAGE_TEXT = 'fencepost: key change refused: a row stays where its mark is';
  END IF;
  IF NOT (OLD.`issuer` <=> NEW.`issuer`) THEN
    SIGNAL SQLSTATE 'ZF005' SET MESSAGE_TEXT = 'fencepost: issuer change refused: tokens of two issuers do not compare';
  END IF;
END
//
DELIMITER ;
DROP TRIGGER IF EXISTS `fencepost_marks_insert`;
DELIMITER //
CREATE TRIGGER `fencepost_marks_insert` BEFORE INSERT ON `marks` FOR EACH ROW
BEGIN
  DECLARE fencepost_text VARCHAR(128);
  DECLARE fencepost_mark BIGINT;
  DECLARE EXIT HANDLER FOR 1054, 1264, 1265, 1292, 1366, 1406, 1267
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
  IF NEW.`token` IS NULL OR NEW.`token` < 0 THEN
    SIGNAL SQLSTATE 'ZF002' SET MESSAGE_TEXT = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
END
//
DELIMITER ;
DROP TRIGGER IF EXISTS `fencepost_marks_delete`;
DELIMITER //
CREATE TRIGGER `fencepost_marks_delete` BEFORE DELETE ON `marks` FOR EACH ROW
BEGIN
  DECLARE fencepost_text VARCHAR(128);
  DECLARE fencepost_mark BIGINT;
  DECLARE EXIT HANDLER FOR 1054, 1264, 1265, 1292, 1366, 1406, 1267
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
  SIGNAL SQLSTATE 'ZF003' SET MESSAGE_TEXT = 'fencepost: delete refused: with the row, the mark would be forgotten';
END
//
DELIMITER ;
DROP TRIGGER IF EXISTS `fencepost_marks_keep`;
DROP TRIGGER IF EXISTS `fencepost_marks_judge`;
DROP TRIGGER IF EXISTS `fencepost_marks_noupdate`;
DROP TRIGGER IF EXISTS `fencepost_marks_noinsert`;
DROP TRIGGER IF EXISTS `fencepost_marks_nodelete`;
UNLOCK TABLES;
DO -- This fails if a tool joins the lines, which would turn the script into a comment.
  0;
CREATE TABLE IF NOT EXISTS `grants` (
  `resource` VARBINARY(640) NOT NULL PRIMARY KEY,
  `holder` VARBINARY(320) NOT NULL,
  `token` BIGINT NOT NULL CHECK (`token` > 0),
  `expires_at_us` BIGINT NOT NULL
) ENGINE = InnoDB;
DROP PROCEDURE IF EXISTS `fencepost_grants_check`;
DELIMITER //
CREATE PROCEDURE `fencepost_grants_check`()
BEGIN
  DO (SELECT count(*) FROM `grants` WHERE FALSE);
  IF NOT EXISTS (SELECT 1 FROM information_schema.tables t JOIN information_schema.engines e ON e.engine = t.engine
      WHERE table_schema = DATABASE() AND table_name = 'grants' AND e.transactions = 'YES') THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the table is a view, or its engine has no transactions and would keep half of a refused statement';
  END IF;
  IF NOT EXISTS (SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'grants' AND column_name = 'token'
      AND data_type = 'bigint' AND column_type NOT LIKE '%unsigned%' AND is_nullable = 'NO'
      AND coalesce(generation_expression, '') = '') THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the token column must exist, as BIGINT NOT NULL and not generated; --add-column creates it';
  END IF;
  IF (SELECT count(*) FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'grants' AND column_name IN ('resource')) < 1 THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the key columns do not exist; name them with --key';
  END IF;
  IF NOT EXISTS (SELECT 1 FROM information_schema.statistics WHERE table_schema = DATABASE() AND table_name = 'grants' AND non_unique = 0
      AND coalesce(column_name, '') NOT IN (SELECT column_name FROM information_schema.columns
        WHERE table_schema = DATABASE() AND table_name = 'grants' AND generation_expression = 'ROW END')
      GROUP BY index_name HAVING count(*) = 1 AND sum(column_name IN ('resource') AND sub_part IS NULL) = 1) THEN
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the key is not a primary key, nor a unique key of whole columns; name one with --key';
  END IF;
  IF EXISTS (SELECT 1 FROM information_schema.referential_constraints r WHERE r.constraint_schema = DATABASE() AND r.table_name = 'grants'
      AND (r.delete_rule = 'CASCADE' OR (r.update_rule IN ('CASCADE', 'SET NULL') OR r.delete_rule = 'SET NULL')
      AND r.constraint_name IN (SELECT constraint_name
      FROM information_schema.key_column_usage WHERE table_schema = DATABASE() AND table_name = 'grants' AND column_name IN ('resource')))) THEN
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: a foreign key with CASCADE or SET NULL frees a key without a trigger, which loses its mark; use RESTRICT';
  END IF;
  IF EXISTS (SELECT 1 FROM information_schema.triggers WHERE trigger_schema = DATABASE() AND event_object_table <> 'grants'
      AND trigger_name IN ('fencepost_grants_update', 'fencepost_grants_insert', 'fencepost_grants_delete', 'fencepost_grants_keep', 'fencepost_grants_judge')) THEN
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: a renamed table still has the triggers of this one; apply the script of --undo first, which removes them';
  END IF;
  IF VERSION() LIKE '%MariaDB%' AND ((SELECT count(DISTINCT privilege_type) FROM (SELECT grantee, privilege_type FROM information_schema.user_privileges
      UNION ALL SELECT grantee, privilege_type FROM information_schema.schema_privileges WHERE DATABASE() LIKE table_schema
      UNION ALL SELECT grantee, privilege_type FROM information_schema.table_privileges WHERE table_schema = DATABASE() AND table_name = 'grants') AS granted
    WHERE REPLACE(grantee, '''', '') = CURRENT_USER() AND privilege_type IN ('TRIGGER', 'SELECT')) < 2) THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: triggers run without roles: grant TRIGGER, SELECT, INSERT and UPDATE to this account itself';
  END IF;
END
//
DELIMITER ;
CALL `fencepost_grants_check`();
DROP PROCEDURE `fencepost_grants_check`;
LOCK TABLES `grants` WRITE;
CREATE TRIGGER /*!80029 IF NOT EXISTS */ /*M! IF NOT EXISTS */ `fencepost_grants_noupdate` BEFORE UPDATE ON `grants` FOR EACH ROW
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the script of fencepost guard sql stopped half-way, so apply it again';
CREATE TRIGGER /*!80029 IF NOT EXISTS */ /*M! IF NOT EXISTS */ `fencepost_grants_noinsert` BEFORE INSERT ON `grants` FOR EACH ROW
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the script of fencepost guard sql stopped half-way, so apply it again';
CREATE TRIGGER /*!80029 IF NOT EXISTS */ /*M! IF NOT EXISTS */ `fencepost_grants_nodelete` BEFORE DELETE ON `grants` FOR EACH ROW
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the script of fencepost guard sql stopped half-way, so apply it again';
DROP TRIGGER IF EXISTS `fencepost_grants_update`;
DELIMITER //
CREATE TRIGGER `fencepost_grants_update` BEFORE UPDATE ON `grants` FOR EACH ROW
BEGIN
  DECLARE fencepost_text VARCHAR(128);
  DECLARE fencepost_mark BIGINT;
  DECLARE EXIT HANDLER FOR 1054, 1264, 1265, 1292, 1366, 1406, 1267
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
  IF NEW.`token` IS NULL OR NEW.`token` < 0 THEN
    SIGNAL SQLSTATE 'ZF002' SET MESSAGE_TEXT = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
  IF NEW.`token` < OLD.`token` THEN
    SET fencepost_text = CONCAT('fencepost: stale fencing token: presented ', NEW.`token`, ', required ', OLD.`token`);
    SIGNAL SQLSTATE 'ZF001' SET MESSAGE_TEXT = fencepost_text;
  END IF;
  IF NOT (OLD.`resource` <=> NEW.`resource`) THEN
    SIGNAL SQLSTATE 'ZF004' SET MESSAGE_TEXT = 'fencepost: key change refused: a row stays where its mark is';
  END IF;
END
//
DELIMITER ;
DROP TRIGGER IF EXISTS `fencepost_grants_insert`;
DELIMITER //
CREATE TRIGGER `fencepost_grants_insert` BEFORE INSERT ON `grants` FOR EACH ROW
BEGIN
  DECLARE fencepost_text VARCHAR(128);
  DECLARE fencepost_mark BIGINT;
  DECLARE EXIT HANDLER FOR 1054, 1264, 1265, 1292, 1366, 1406, 1267
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
  IF NEW.`token` IS NULL OR NEW.`token` < 0 THEN
    SIGNAL SQLSTATE 'ZF002' SET MESSAGE_TEXT = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
END
//
DELIMITER ;
DROP TRIGGER IF EXISTS `fencepost_grants_delete`;
DELIMITER //
CREATE TRIGGER `fencepost_grants_delete` BEFORE DELETE ON `grants` FOR EACH ROW
BEGIN
  DECLARE fencepost_text VARCHAR(128);
  DECLARE fencepost_mark BIGINT;
  DECLARE EXIT HANDLER FOR 1054, 1264, 1265, 1292, 1366, 1406, 1267
    SIGNAL SQLSTATE '45000'
      SET MESSAGE_TEXT = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
  SIGNAL SQLSTATE 'ZF003' SET MESSAGE_TEXT = 'fencepost: delete refused: with the row, the mark would be forgotten';
END
//
DELIMITER ;
DROP TRIGGER IF EXISTS `fencepost_grants_keep`;
DROP TRIGGER IF EXISTS `fencepost_grants_judge`;
DROP TRIGGER IF EXISTS `fencepost_grants_noupdate`;
DROP TRIGGER IF EXISTS `fencepost_grants_noinsert`;
DROP TRIGGER IF EXISTS `fencepost_grants_nodelete`;
UNLOCK TABLES;
