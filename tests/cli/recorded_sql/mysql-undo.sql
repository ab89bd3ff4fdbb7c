DO -- This fails if a tool joins the lines, which would turn the script into a comment.
  0;
-- fencepost: let one table accept writes without a fence again. The marks stay protected.
-- Apply: mysql DATABASE < FILE

-- While a statement waits for a table, its users wait, too. The default limit is a year.
SET @fencepost_timeout = @@lock_wait_timeout,
  lock_wait_timeout = CAST(IF(@@lock_wait_timeout = 31536000, 2, @@lock_wait_timeout) AS UNSIGNED);

-- A wrong name must not look like success.
SELECT 'fencepost: there are no triggers for this name, so use the one that the table had in its script' AS warning
  FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM information_schema.triggers WHERE trigger_schema = DATABASE()
      AND trigger_name IN ('fencepost_accounts_fencedupdate', 'fencepost_accounts_fencedupdate2', 'fencepost_accounts_fencedmove', 'fencepost_accounts_fencedmove2', 'fencepost_accounts_fenceddelete', 'fencepost_accounts_fenceddelete2', 'fencepost_accounts_fencedinsert', 'fencepost_accounts_fencedinsert2'));

DROP TRIGGER IF EXISTS `fencepost_accounts_fencedupdate`;

DROP TRIGGER IF EXISTS `fencepost_accounts_fencedupdate2`;

DROP TRIGGER IF EXISTS `fencepost_accounts_fencedmove`;

DROP TRIGGER IF EXISTS `fencepost_accounts_fencedmove2`;

DROP TRIGGER IF EXISTS `fencepost_accounts_fenceddelete`;

DROP TRIGGER IF EXISTS `fencepost_accounts_fenceddelete2`;

DROP TRIGGER IF EXISTS `fencepost_accounts_fencedinsert`;

DROP TRIGGER IF EXISTS `fencepost_accounts_fencedinsert2`;

SET lock_wait_timeout = @fencepost_timeout;
