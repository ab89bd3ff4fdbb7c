-- Part of apply.sql and undo.sql. Lets the applying role act as each role in `needed`. For each grant that it makes, it
-- records the statement that reverses it in `borrowed`, which block.sql runs at the end.

/* A role that is no superuser must be a member of the roles for which it acts. The last step restores its memberships.
   These statements name the role, because a keyword in its place crashes servers with supautils before 3.2.3. */
FOR item IN SELECT oid, rolname, quote_ident(rolname) AS role, quote_ident(current_user) AS administrator
  FROM pg_roles WHERE rolname = ANY (needed) ORDER BY array_position(needed, rolname::text)
LOOP
  IF version < 160000 THEN
    CONTINUE WHEN pg_has_role(item.oid, 'USAGE');
    IF NOT (SELECT rolinherit FROM pg_roles WHERE rolname = current_user) THEN
      RAISE insufficient_privilege USING MESSAGE = 'fencepost: apply this as a role with INHERIT, which ' || current_user || ' lacks';
    END IF;
    EXECUTE 'GRANT ' || item.role || ' TO ' || item.administrator;
  ELSE
    CONTINUE WHEN pg_has_role(item.oid, 'USAGE') AND pg_has_role(item.oid, 'SET');
    culprit := (SELECT 'GRANT ' || item.role || ' TO ' || item.administrator || ' WITH INHERIT ' || inherit_option || ', SET ' || set_option
      FROM pg_auth_members WHERE roleid = item.oid AND grantor = member AND pg_get_userbyid(member) = current_user);
    EXECUTE 'GRANT ' || item.role || ' TO ' || item.administrator || ' WITH INHERIT TRUE, SET TRUE';
  END IF;
  borrowed := borrowed || jsonb_build_object(item.rolname, coalesce(culprit, 'REVOKE ' || item.role || ' FROM ' || item.administrator));
END LOOP;
