-- The function fencepost_end_unfenced(). Afterwards, writes need a fence again, because no transaction has an empty id.

BEGIN
  PERFORM set_config('fencepost.unfenced', '', true);
  RETURN true;
END
