DROP PROCEDURE IF EXISTS `fencepost_accounts_check`;
DELIMITER //
CREATE PROCEDURE `fencepost_accounts_check`()
BEGIN
  IF NOT EXISTS (SELECT 1 FROM information_schema.tables t JOIN information_schema.engines e ON e.engine = t.engine
      WHERE table_schema = DATABASE() AND table_name = 'accounts' AND e.transactions = 'YES') THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the table does not exist, or its engine has no transactions and would keep half of a refused statement';
  END IF;
  IF NOT EXISTS (SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'accounts' AND column_name = 'fencing_token'
      AND data_type = 'bigint' AND column_type NOT LIKE '%unsigned%' AND is_nullable = 'NO') THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the token column must exist, as BIGINT NOT NULL; --add-column creates it';
  END IF;
  IF (SELECT count(*) FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'accounts' AND column_name IN ('id')) < 1 THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the key columns do not exist; name them with --key';
  END IF;
END
//
DELIMITER ;
CALL `fencepost_accounts_check`();
DROP PROCEDURE `fencepost_accounts_check`;
CREATE TABLE IF NOT EXISTS `fencepost_accounts_marks` (PRIMARY KEY (`id`)) ENGINE = InnoDB
  AS SELECT `id`, `fencing_token` FROM `accounts` WHERE FALSE;
DELIMITER //
CREATE TRIGGER `fencepost_accounts_update` BEFORE UPDATE ON `accounts` FOR EACH ROW
BEGIN
  DECLARE fencepost_text VARCHAR(128);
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
DELIMITER //
CREATE TRIGGER `fencepost_accounts_insert` BEFORE INSERT ON `accounts` FOR EACH ROW
BEGIN
  IF NEW.`fencing_token` IS NULL OR NEW.`fencing_token` < 0 THEN
    SIGNAL SQLSTATE 'ZF002' SET MESSAGE_TEXT = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
END
//
DELIMITER ;
DELIMITER //
CREATE TRIGGER `fencepost_accounts_keep` AFTER DELETE ON `accounts` FOR EACH ROW
BEGIN
  INSERT INTO `fencepost_accounts_marks` (`id`, `fencing_token`) VALUES (OLD.`id`, OLD.`fencing_token`)
    ON DUPLICATE KEY UPDATE `fencing_token` = GREATEST(`fencing_token`, OLD.`fencing_token`);
END
//
DELIMITER ;
DELIMITER //
CREATE TRIGGER `fencepost_accounts_judge` AFTER INSERT ON `accounts` FOR EACH ROW
BEGIN
  DECLARE fencepost_text VARCHAR(128);
  DECLARE fencepost_mark BIGINT;
  INSERT INTO `fencepost_accounts_marks` (`id`, `fencing_token`) VALUES (NEW.`id`, 0) ON DUPLICATE KEY UPDATE `fencing_token` = `fencing_token`;
  SELECT m.`fencing_token` INTO fencepost_mark FROM `fencepost_accounts_marks` AS m WHERE m.`id` = NEW.`id` FOR UPDATE;
  IF NEW.`fencing_token` < fencepost_mark THEN
    SET fencepost_text = CONCAT('fencepost: stale fencing token: presented ', NEW.`fencing_token`, ', required ', fencepost_mark);
    SIGNAL SQLSTATE 'ZF001' SET MESSAGE_TEXT = fencepost_text;
  END IF;
  UPDATE `fencepost_accounts_marks` AS m SET m.`fencing_token` = NEW.`fencing_token` WHERE m.`id` = NEW.`id`;
END
//
DELIMITER ;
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
  IF NOT EXISTS (SELECT 1 FROM information_schema.tables t JOIN information_schema.engines e ON e.engine = t.engine
      WHERE table_schema = DATABASE() AND table_name = 'marks' AND e.transactions = 'YES') THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the table does not exist, or its engine has no transactions and would keep half of a refused statement';
  END IF;
  IF NOT EXISTS (SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'marks' AND column_name = 'token'
      AND data_type = 'bigint' AND column_type NOT LIKE '%unsigned%' AND is_nullable = 'NO') THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the token column must exist, as BIGINT NOT NULL; --add-column creates it';
  END IF;
  IF (SELECT count(*) FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'marks' AND column_name IN ('resource', 'issuer')) < 2 THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the key columns do not exist; name them with --key';
  END IF;
END
//
DELIMITER ;
CALL `fencepost_marks_check`();
DROP PROCEDURE `fencepost_marks_check`;
DELIMITER //
CREATE TRIGGER `fencepost_marks_update` BEFORE UPDATE ON `marks` FOR EACH ROW
BEGIN
  DECLARE fencepost_text VARCHAR(128);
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
DELIMITER //
CREATE TRIGGER `fencepost_marks_insert` BEFORE INSERT ON `marks` FOR EACH ROW
BEGIN
  IF NEW.`token` IS NULL OR NEW.`token` < 0 THEN
    SIGNAL SQLSTATE 'ZF002' SET MESSAGE_TEXT = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
END
//
DELIMITER ;
DELIMITER //
CREATE TRIGGER `fencepost_marks_delete` BEFORE DELETE ON `marks` FOR EACH ROW
BEGIN
  SIGNAL SQLSTATE 'ZF003' SET MESSAGE_TEXT = 'fencepost: delete refused: with the row, the mark would be forgotten';
END
//
DELIMITER ;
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
  IF NOT EXISTS (SELECT 1 FROM information_schema.tables t JOIN information_schema.engines e ON e.engine = t.engine
      WHERE table_schema = DATABASE() AND table_name = 'grants' AND e.transactions = 'YES') THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the table does not exist, or its engine has no transactions and would keep half of a refused statement';
  END IF;
  IF NOT EXISTS (SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'grants' AND column_name = 'token'
      AND data_type = 'bigint' AND column_type NOT LIKE '%unsigned%' AND is_nullable = 'NO') THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the token column must exist, as BIGINT NOT NULL; --add-column creates it';
  END IF;
  IF (SELECT count(*) FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'grants' AND column_name IN ('resource')) < 1 THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the key columns do not exist; name them with --key';
  END IF;
END
//
DELIMITER ;
CALL `fencepost_grants_check`();
DROP PROCEDURE `fencepost_grants_check`;
DELIMITER //
CREATE TRIGGER `fencepost_grants_update` BEFORE UPDATE ON `grants` FOR EACH ROW
BEGIN
  DECLARE fencepost_text VARCHAR(128);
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
DELIMITER //
CREATE TRIGGER `fencepost_grants_insert` BEFORE INSERT ON `grants` FOR EACH ROW
BEGIN
  IF NEW.`token` IS NULL OR NEW.`token` < 0 THEN
    SIGNAL SQLSTATE 'ZF002' SET MESSAGE_TEXT = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
END
//
DELIMITER ;
DELIMITER //
CREATE TRIGGER `fencepost_grants_delete` BEFORE DELETE ON `grants` FOR EACH ROW
BEGIN
  SIGNAL SQLSTATE 'ZF003' SET MESSAGE_TEXT = 'fencepost: delete refused: with the row, the mark would be forgotten';
END
//
DELIMITER ;
