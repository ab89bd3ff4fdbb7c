//! The SQL objects of a fenced login. `docs/adr/0027-a-login-carries-the-token.md` explains the design.
//!
//! The bodies in `routines.sql` contain only the login's name, which needs no escapes, so their dollar quotes are fixed.

use super::{checks, marks::fence_body, migration};
use crate::enforcement::{
    Dialect, LoginScript,
    name::Table,
    postgres::{create_function, do_block, regclass, text},
    sql_file::{block_if, sql},
    tables::create_marks,
};

const WARN_OF_SETTING: &str = "RAISE WARNING USING MESSAGE = concat('fencepost: cannot copy the setting ', setting.name, ' to ', login, ': ', SQLERRM);";

pub(in crate::enforcement) fn apply(plan: &LoginScript) -> String {
    let header = "fencepost: create a fenced login. Its role has the latest token in its name, so earlier holders cannot log in.\n\
                  Apply this as a role with CREATEROLE. Afterwards, give the login and its gate two different passwords.";
    let (name, marks) = (&plan.name, &plan.marks.table);
    let lock = format!("{} of {}", plan.resource, plan.issuer);
    let steps = sql!(
        "apply.sql",
        name = name,
        app = plan.member_of.quoted(),
        app_name = plan.member_of.literal(),
        resource = text(&plan.resource),
        issuer = text(plan.issuer.as_str()),
        comment = text(&format!("fencepost: the fenced login for {lock}")),
        marks = regclass(marks),
        marks_table = marks.quoted(),
        marks_schema = marks.postgres_schema().literal(),
        marks_schema_name = marks.postgres_schema().quoted(),
        create_marks = create_marks(Dialect::Postgres, &marks.quoted()),
        check_marks = checks::marks(&plan.marks),
        borrow_roles = sql!("borrow_roles.sql"),
        routines = routines(name, marks),
        uses_session_user = sql!("uses_session_user.sql"),
        copy_settings = copy_settings(WARN_OF_SETTING),
        check_settings = check_settings(),
    );
    statement(plan, header, &steps)
}

pub(in crate::enforcement) fn undo(plan: &LoginScript) -> String {
    let header =
        "fencepost: drop a fenced login, with its roles and its schema. All marks are kept.";
    let steps = sql!(
        "undo.sql",
        name = plan.name,
        borrow_roles = sql!("borrow_roles.sql")
    );
    statement(plan, header, &steps)
}

pub(in crate::enforcement) fn check_job(checks_policies: bool) -> String {
    let check_policies = || {
        sql!(
            "check_policies.sql",
            compare_settings = sql!("compare_settings.sql"),
            uses_session_user = sql!("uses_session_user.sql"),
        )
    };
    do_block(&sql!(
        "check_job.sql",
        check_settings = check_settings(),
        check_policies = block_if(checks_policies, check_policies),
    ))
}

fn copy_settings(on_failure: &str) -> String {
    sql!(
        "copy_settings.sql",
        compare_settings = sql!("compare_settings.sql"),
        on_failure = on_failure,
    )
}

fn check_settings() -> String {
    sql!(
        "check_settings.sql",
        compare_settings = sql!("compare_settings.sql")
    )
}

fn statement(plan: &LoginScript, header: &str, steps: &str) -> String {
    let block = sql!(
        "block.sql",
        name = plan.name,
        app_name = plan.member_of.literal(),
        steps = steps,
    );
    migration::statement(header, &[&plan.marks.table], &[block])
}

fn routines(name: &str, marks: &Table) -> String {
    let fence =
        format!("\"{name}_gate\".fencepost_fence(resource text, issuer text, token bigint)");
    sql!(
        "routines.sql",
        name = name,
        create_fence = create_function(&fence, "bigint", "", &fence_body(marks)),
        // The script has already warned, and a warning before each job would hide others.
        copy_settings = copy_settings("NULL;"),
    )
}
