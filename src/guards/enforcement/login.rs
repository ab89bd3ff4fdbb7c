//! The script that creates a fenced login.

use fencepost_core::resource::IssuerName;

use super::{
    Dialect, Enforcement, EnforcementError,
    name::Name,
    postgres::fence::login,
    tables::enforcement_of,
    template::{self, Part},
};

/// With an underscore and the 19 digits of the highest token, the role's name reaches PostgreSQL's limit of 63 bytes.
const NAME_BYTES_MAX: usize = 43;

/// The script of `fencepost guard sql --login`. It is public only for that command.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct LoginScript {
    pub(super) marks: Enforcement,
    pub(super) name: String,
    pub(super) resource: String,
    pub(super) issuer: IssuerName,
    pub(super) member_of: Name,
}

impl LoginScript {
    /// The script for the roles `NAME_TOKEN`, which act as the role `member_of`. `resource` is written as for a
    /// required fence, but has no columns.
    ///
    /// # Errors
    ///
    /// [`EnforcementError`] for an invalid name or resource, or another database than PostgreSQL.
    pub fn new(
        dialect: Dialect,
        guard_table: &str,
        name: &str,
        resource: &str,
        issuer: &IssuerName,
        member_of: &str,
    ) -> Result<Self, EnforcementError> {
        check_dialect(dialect).map_err(EnforcementError::InvalidOptions)?;
        check_name(name)?;
        let [Part::Text(resource)] = &template::parse(dialect, resource)?[..] else {
            return Err(EnforcementError::InvalidOptions(
                "a fenced login is for one resource, because the name of its role has one token; remove the columns \
                 from --resource, or write a brace itself twice",
            ));
        };
        Ok(Self {
            marks: enforcement_of(dialect, guard_table)?,
            name: name.to_owned(),
            resource: resource.clone(),
            issuer: issuer.clone(),
            member_of: Name::role(dialect, member_of)?,
        })
    }

    /// Generates one statement, which creates or repairs the login.
    #[must_use]
    pub fn apply(&self) -> String {
        login::apply(self)
    }

    /// Generates the statement that drops the login. The table of marks stays.
    #[must_use]
    pub fn undo(&self) -> String {
        login::undo(self)
    }

    /// Generates the statement with which the gate of any login refuses a job that could see other rows than the
    /// application: because of a setting, and with `checks_policies` also because of a policy that uses `session_user`.
    #[must_use]
    pub fn check_job(checks_policies: bool) -> String {
        login::check_job(checks_policies)
    }
}

fn check_dialect(dialect: Dialect) -> Result<(), &'static str> {
    match dialect {
        Dialect::Postgres => Ok(()),
        Dialect::MariaDb | Dialect::MySql => Err(
            "--login needs PostgreSQL: in MySQL and MariaDB, renaming a user breaks the views and triggers that it \
             has created; fence each transaction instead",
        ),
        Dialect::Sqlite => {
            Err("--login needs PostgreSQL: SQLite has no logins; fence each transaction instead")
        }
    }
}

/// The name also appears in URLs, in `PGOPTIONS` and in regular expressions, where these characters need no escapes.
fn check_name(name: &str) -> Result<(), EnforcementError> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let reason = if !name.starts_with(|c: char| c.is_ascii_lowercase())
        || !name.chars().all(is_allowed)
    {
        "it must begin with a to z, and continue with a to z, 0 to 9 or _; name the lock with --resource"
    } else if name.len() > NAME_BYTES_MAX {
        "it is longer than 43 characters, and leaves no room for the token"
    } else if name == "pg" || name.starts_with("pg_") {
        "PostgreSQL reserves roles that begin with pg_"
    } else {
        return Ok(());
    };
    Err(EnforcementError::Name {
        what: "login",
        name: name.escape_debug().take(80).collect(),
        dialect: "--login",
        reason,
    })
}
