//! The options with which `fencepost guard sql` prints the set-up of a login.

use fencepost_core::resource::IssuerName;
use fencepost_guards::enforcement::{Dialect, EnforcementError, LoginScript};

use super::super::sql::NOT_FOR_FENCES;
use crate::session::shared_lock;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Fenced logins (PostgreSQL)")]
#[group(requires_all = ["guard_table", "login", "issuer", "member_of"], conflicts_with_all = NOT_FOR_FENCES)]
#[group(conflicts_with_all = ["require_fence", "fence_function", "exempt_inserts", "exempt_columns", "observe", "idle_timeout"])]
pub(in super::super) struct SetupArgs {
    /// Create the role NAME_0, which each holder renames to NAME_TOKEN, and the role NAME_gate, which may only call
    /// the procedure that does so. NAME has up to 43 of the characters a to z, 0 to 9 and _. The table of marks and
    /// its schema are created if they are missing
    #[arg(long, value_name = "NAME")]
    login: Option<String>,
    /// Name of your cluster, as `fencepost status` shows it. The login refuses the tokens of other issuers
    #[arg(long, value_name = "NAME")]
    issuer: Option<IssuerName>,
    /// Role with which the job connects today. The login gets its rights and its settings, and this role owns the
    /// job's new tables
    #[arg(long, value_name = "ROLE")]
    member_of: Option<String>,
}

impl SetupArgs {
    /// Returns `None` without `--login`.
    pub(in super::super) fn plan(
        &self,
        dialect: Dialect,
        marks: &str,
        resource: Option<&str>,
    ) -> Result<Option<LoginScript>, EnforcementError> {
        let (Some(name), Some(issuer), Some(role)) = (&self.login, &self.issuer, &self.member_of)
        else {
            return Ok(None);
        };
        let resource = resource.unwrap_or(name);
        if resource
            .parse()
            .is_ok_and(|it| shared_lock::lock_of(&it).is_some())
        {
            return Err(EnforcementError::InvalidOptions(super::NOT_SHARED));
        }
        LoginScript::new(dialect, marks, name, resource, issuer, role).map(Some)
    }
}
