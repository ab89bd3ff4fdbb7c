-- Part of the first procedure that the script calls, for each option that it omits. ../../omitted_options.rs has the conditions.

IF {condition} THEN
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: {message}';
END IF;
