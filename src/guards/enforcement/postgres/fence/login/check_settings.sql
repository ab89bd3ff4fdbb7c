-- Part of apply.sql and check_job.sql. Stops unless `login_role` has all settings of `app_role` that can decide what a job sees or
-- writes. These are all except the ones for logs, plans, memory and time limits. The message has no value, which may be a secret.
--
-- The scripts before 0.3.0 have stored the server's spelling of a value, such as UTC for utc, which set_config returns.
--
-- Block: compare_settings.sql.

DECLARE
  setting record;
  old_value text;
  spellings text[];
  different text[];
BEGIN
  FOR setting IN {compare_settings}
    ORDER BY name
  LOOP
    CONTINUE WHEN setting.wanted IS NOT DISTINCT FROM setting.present
      OR setting.name ~ '^(auto_explain|pgaudit|pg_stat_statements)[.]'
      OR setting.name ~ '^(log_|debug_|track_|enable_|jit|geqo|max_|min_|effective_|temp_|tcp_|wal_|commit_)[a-z_]*$'
      OR setting.name ~ '^[a-z_]*_(messages|timeout|mem|cost)$'
      OR setting.name IN ('application_name', 'compute_query_id', 'default_statistics_target', 'plan_cache_mode');
    IF EXISTS (SELECT FROM pg_settings WHERE lower(name) = setting.name AND context = 'user') THEN
      BEGIN
        old_value := current_setting(setting.name);
        spellings := ARRAY[set_config(setting.name, setting.wanted, true), set_config(setting.name, old_value, true),
          set_config(setting.name, setting.present, true), set_config(setting.name, old_value, true)];
        CONTINUE WHEN spellings[1] = spellings[3];
      EXCEPTION WHEN OTHERS THEN
        NULL;
      END;
    END IF;
    different := different || setting.name;
  END LOOP;
  IF different IS NOT NULL THEN
    RAISE object_not_in_prerequisite_state USING
      MESSAGE = concat('fencepost: the job could see other data than ', app_role::regrole, ', because the login differs from that role in ',
        array_to_string(different, ', ')),
      HINT = 'Apply the script of fencepost guard sql --login as a role that may change these settings. '
        || 'A custom setting needs a superuser, or GRANT SET ON PARAMETER. '
        || 'For a setting of an extension, first call one of its functions in the same session.';
  END IF;
END;
