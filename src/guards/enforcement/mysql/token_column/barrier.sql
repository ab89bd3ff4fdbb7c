-- A trigger that exists only while the script runs. Guarantees that no write passes unchecked if the script stops: a script
-- that fails loses its lock on the table, possibly after it has dropped a trigger.
--
-- It also shows that the account may create triggers, before any is dropped. With binary logging, MySQL lets an account
-- drop triggers that it cannot create. MySQL has IF NOT EXISTS from 8.0.29 on; each server reads only its own comment.

CREATE TRIGGER /*!80029 IF NOT EXISTS */ /*M! IF NOT EXISTS */ {trigger} BEFORE {event} ON {table} FOR EACH ROW
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the script of fencepost guard sql stopped half-way, so apply it again'
