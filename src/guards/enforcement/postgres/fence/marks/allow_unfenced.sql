-- The function fencepost_allow_unfenced(). Lets this transaction, and no later one, write without a fence. Like a note,
-- the setting is local and has the transaction's id. The functions of all releases read it, so never change it.

BEGIN
  PERFORM set_config('fencepost.unfenced', pg_current_xact_id()::text, true);
  RETURN true;
END
