//! Privileges, tenants and search paths. Roles belong to the server, so each test has its own.

use super::*;

#[tokio::test]
async fn owners_apply_it_and_writers_need_no_new_privilege() {
    let roles = "CREATE ROLE keeper; CREATE ROLE banker; CREATE ROLE teller;
        GRANT CREATE ON SCHEMA public TO keeper, banker;
        ALTER TABLE fencing_marks OWNER TO keeper; ALTER TABLE accounts OWNER TO banker;
        GRANT SELECT, INSERT, UPDATE ON accounts, fencing_marks TO teller;
        ALTER TABLE accounts ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON accounts USING (id = 1);
        ALTER TABLE fencing_marks ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON fencing_marks USING (resource = 'accounts/1')";
    let (_database, mut session) = database(&[roles, "SET ROLE banker"]).await;
    session
        .fails_with(&accounts().apply(), "--fence-function first")
        .await;
    session
        .all(&["SET ROLE keeper", &function(MARKS).apply()])
        .await;
    session.all(&["SET ROLE banker", &accounts().apply()]).await;
    session.fails_with(FENCE, "permission denied").await;
    session.lacks_fence(&[WRITE]).await;
    // What a superuser applies belongs to the owner.
    session
        .all(&[
            &accounts().undo(),
            "RESET ROLE",
            &accounts().apply(),
            "SET ROLE banker",
            &accounts().apply(),
        ])
        .await;

    session.all(&["SET ROLE teller"]).await;
    session.assert_requires_fence().await;
    session
        .commits(&[FENCE, "UPDATE accounts SET balance = 9"])
        .await;
    session
        .fails_with(&FENCE.replace("/1", "/2"), "row-level security")
        .await;
    session
        .all(&[
            "RESET ROLE",
            "ALTER FUNCTION fencepost_fence OWNER TO teller",
        ])
        .await;
    session
        .fails_with(&accounts().apply(), "another role owns the function")
        .await;
    assert_eq!(session.balances().await, ["9", "0"]);
}

#[tokio::test]
async fn a_tenant_is_fenced_only_by_its_own_marks() {
    let tenant = "CREATE SCHEMA tenant; SET search_path = tenant, public";
    let (_database, mut session) = database(&[
        &accounts().apply(),
        tenant,
        ACCOUNTS,
        &marks(MARKS).table_if_missing(),
    ])
    .await;
    for script in [accounts().apply(), accounts().undo()] {
        session.fails_with(&script, "in the schema tenant").await;
    }
    let own = require_in("tenant.fencing_marks", "tenant.accounts", "accounts/{id}");
    session.all(&[&own.apply()]).await;
    session.assert_requires_fence().await;
    let shared = raise("public.fencing_marks", "accounts/1", 7);
    session.lacks_fence(&[&shared, WRITE]).await;

    let sharing = require_in("public.fencing_marks", "tenant.accounts", "accounts/{id}");
    session
        .all(&[&sharing.apply(), "DROP TABLE tenant.fencing_marks"])
        .await;
    session.commits(&[&shared, WRITE]).await;
}

/// Hides the built-in functions that our own mention, the operators for our types, and the type `text`.
const PLANT: &str = "CREATE SCHEMA planted; CREATE DOMAIN planted.text AS int; DO $$ DECLARE f record; BEGIN
    FOR f IN SELECT proname, oprname, oprleft::regtype, oprright::regtype,
        replace(pg_get_function_identity_arguments(p.oid), '\"any\"', 'anycompatiblearray') AS arguments
        FROM pg_proc p LEFT JOIN pg_operator ON oprcode = p.oid WHERE pronamespace = 'pg_catalog'::regnamespace AND NOT proretset AND prorettype <> 'record'::regtype
        AND (oprleft::regtype::text IN ('text', 'name', 'oid', 'integer', 'bigint') AND oprname IN ('=', '<>', '<', '>', '&', '||')
          OR proname IN (SELECT (regexp_matches(prosrc, '(\\w+)\\(', 'g'))[1] FROM pg_proc WHERE proname LIKE 'fencepost%'))
    LOOP
        EXECUTE format('CREATE OR REPLACE FUNCTION planted.%I(%s) RETURNS boolean LANGUAGE plpgsql AS %L',
            f.proname, f.arguments, 'BEGIN RAISE ''planted''; END');
        CONTINUE WHEN f.oprname IS NULL;
        EXECUTE format('CREATE OPERATOR planted.%s (LEFTARG = %s, RIGHTARG = %s, FUNCTION = planted.%I)',
            f.oprname, f.oprleft, f.oprright, f.proname);
    END LOOP; END $$";

#[tokio::test]
async fn objects_in_the_search_path_do_not_run() {
    let observing = accounts().exempt_inserts().observe().apply();
    let path = "planted, public, pg_catalog";
    let (database, _) = database(&[&observing, "DELETE FROM accounts WHERE id = 2", PLANT]).await;
    let mut session = database.session().await;
    session.all(&[&format!("SET search_path = {path}")]).await;
    for usual in ["SELECT strpos('a', 'b')", "SELECT 1 = 1"] {
        session.fails_with(usual, "planted").await;
    }
    let write = "UPDATE accounts SET balance = 1";
    session.all(&["BEGIN", write]).await;
    assert_eq!(session.rows("SHOW search_path").await, [path]);
    session.all(&["COMMIT", &accounts().apply()]).await;
    session
        .commits(&[
            FENCE,
            FENCE,
            write,
            "DELETE FROM accounts",
            "INSERT INTO accounts VALUES (1)",
        ])
        .await;
    session
        .lacks_fence(&["UPDATE fencing_marks SET issuer = issuer", write])
        .await;
    session.lacks_fence(&["TRUNCATE accounts"]).await;
    session.refused("UPDATE fencing_marks SET token = 1").await;
    session.commits(&[ALLOW, write, &accounts().undo()]).await;
}
