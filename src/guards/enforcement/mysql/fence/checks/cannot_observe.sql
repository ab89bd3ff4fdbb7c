-- Part of table.sql, if a program asks to observe. Stops the script, which would otherwise refuse writes instead.

IF TRUE THEN
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: MySQL cannot observe, because it discards the warnings of triggers';
END IF;
