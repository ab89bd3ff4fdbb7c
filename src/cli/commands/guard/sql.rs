//! `fencepost guard sql`: prints SQL that makes a database refuse stale writers.

use std::io::{self, Write};
use std::time::Duration;

use clap::ValueEnum;
use fencepost_core::{guard::EqualTokens, resource::IssuerName};
use fencepost_guards::enforcement::{
    Deletes, Dialect, Enforcement, EnforcementError, FenceFunctionScript, GuardTableScript,
    IdleTimeoutScript, IssuerTableScript, LoginScript, RequiredFenceScript, Script, UnnamedToken,
};

use super::login::NOT_SHARED;
use crate::output::exit::{self, Failure, USAGE};
use crate::session::shared_lock;
use crate::text::duration;

const AFTER_HELP: &str = "\
Prints commented SQL for review, and applies nothing. The same options with --undo print SQL that removes \
the triggers. Columns, tables and marks stay unless --drop-marks is set, because fencepost cannot know \
whether they existed before.

With --require-fence, PostgreSQL or MySQL refuses each write whose transaction has not raised the mark of \
the row's resource (SQLSTATE ZF006). For PostgreSQL, the output is one statement for any migration tool: on a \
running system, begin with --observe. For MySQL, it is a file for the mysql program, and TRUNCATE is not refused. \
Each script replaces all options of its table.

With --login, the output creates the roles of a fenced login, for `fencepost guard login`. Apply it as a role with \
CREATEROLE, and then set their passwords, as docs/guards/login.md shows. Here, --undo drops the roles.

With the triggers of --table, a statement fails as a whole if its token is lower than that of a row, \
whatever its WHERE clause says: \"fencepost: stale fencing token: presented 5, required 7\" (SQLSTATE \
ZF001). Statements that set no token (ZF002; not in MySQL and MariaDB, see --unnamed-token), DELETEs (ZF003) \
and changes of the key (ZF004) fail, too. The script stops if it omits --token-column, --key, --equal-tokens or \
--deletes, and the installed triggers have another value than the default. To change such a value, name the new one.

Examples:
  fencepost guard sql --dialect postgres --guard-table fencing_marks --no-triggers --idle-timeout 30s
  fencepost guard sql --dialect postgres --guard-table fencing_marks \\
      --require-fence accounts --resource 'accounts/{id}'
  fencepost guard sql --dialect postgres --guard-table fencing.marks \\
      --login nightly --issuer prod --member-of app
  fencepost guard sql --dialect postgres --table accounts --add-column | psql -v ON_ERROR_STOP=1
  fencepost guard sql --dialect mariadb --table bank.accounts --key account_no --equal-tokens refuse
  fencepost guard sql --dialect sqlite --table accounts --unique email --unique tenant,number
  fencepost guard sql --dialect postgres --table accounts --add-column --undo
  fencepost guard sql --dialect postgres --table accounts --add-column --undo --drop-marks
  fencepost guard sql --dialect postgres --guard-table fencing_marks   # a table of marks, with triggers
  fencepost guard sql --dialect postgres --issuer-table lock_grants    # tokens without a cluster";

/// The options that do not fit a required fence, its function, or a login.
const NOT_FOR_FENCES: [&str; 11] = [
    "table",
    "token_column",
    "key-columns",
    "unique",
    "add_column",
    "equal_tokens",
    "unnamed_token",
    "deletes",
    "no_triggers",
    "issuer_table",
    "drop_marks",
];

#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
#[command(
    override_usage = "fencepost guard sql --dialect <DIALECT> --table <NAME> [OPTIONS]
       fencepost guard sql --dialect <DIALECT> --guard-table <NAME> [--no-triggers]
           [--idle-timeout <TIME>]
       fencepost guard sql --dialect <DIALECT> --guard-table <NAME> --fence-function
       fencepost guard sql --dialect <DIALECT> --guard-table <NAME> --require-fence <TABLE>
           --resource <TEMPLATE> [--exempt-inserts] [--exempt-columns <COLUMNS>] [--observe]
       fencepost guard sql --dialect postgres --guard-table <NAME> --login <NAME>
           --issuer <NAME> --member-of <ROLE> [--resource <TEMPLATE>]"
)]
#[command(group = clap::ArgGroup::new("what").required(true).multiple(true)
    .args(["table", "guard_table", "issuer_table", "require_fence", "fence_function", "login"]))]
#[command(group = clap::ArgGroup::new("with_resource").args(["require_fence", "login"]))]
pub(crate) struct Args {
    /// Database that the SQL is for
    #[arg(long)]
    dialect: DialectName,
    /// Table to protect, as NAME or SCHEMA.NAME (PostgreSQL: schema public by default). The name is used
    /// exactly as written, including case. Put a part that contains a dot or a double quote in double quotes
    #[arg(long, value_name = "NAME")]
    table: Option<String>,
    /// Column that holds the token: a bigint, not null [default: fencing_token]
    #[arg(long, value_name = "COLUMN")]
    token_column: Option<String>,
    /// Primary key of the table, as columns separated by commas. Its columns cannot be changed afterwards,
    /// because the row would lose its mark [default: id]
    #[arg(id = "key-columns", long = "key", value_name = "COLUMNS")]
    key: Option<String>,
    /// Columns of another unique key, separated by commas; repeat the option for each key. SQLite needs them,
    /// because its REPLACE deletes rows that conflict in any unique key
    #[arg(long, value_name = "COLUMNS")]
    unique: Vec<String>,
    /// Add the token column first; with --undo --drop-marks, drop it last
    #[arg(long)]
    add_column: bool,
    /// Whether to accept a token that equals that of the row, as a holder needs that writes more than once
    /// [default: allow]
    #[arg(long, value_name = "POLICY")]
    equal_tokens: Option<Policy>,
    /// Whether to accept an UPDATE that does not set the token column [default: refuse; in MySQL and MariaDB,
    /// whose triggers cannot detect this, allow unless equal tokens are refused]
    #[arg(long, value_name = "POLICY")]
    unnamed_token: Option<Policy>,
    /// Whether to refuse a DELETE, or to accept it and keep the mark of the row. With the mark, a new row
    /// with the same key needs a token that is not lower [default: refuse]
    #[arg(long, value_name = "POLICY")]
    deletes: Option<DeletePolicy>,
    /// Create a table of marks with this name, usually fencing_marks, for fenced transactions. An existing
    /// table keeps its marks and gets the triggers. With --require-fence or --fence-function, it must exist
    #[arg(long, value_name = "NAME")]
    guard_table: Option<String>,
    /// With --guard-table, omit the triggers that protect the marks. The output is one statement for a migration
    /// tool, and is all that fenced transactions need
    #[arg(long, requires = "guard_table", conflicts_with_all = ["table", "issuer_table", "drop_marks"])]
    no_triggers: bool,
    /// With --guard-table, let PostgreSQL end a fenced transaction that is idle for this long, such as 30s, so that
    /// a frozen holder cannot block the others. A script without this option keeps the timeout; to remove it, add
    /// --no-triggers and --undo
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    idle_timeout: Option<Duration>,
    /// Create a table with this name from which the database issues tokens, for use without a cluster
    #[arg(long, value_name = "NAME")]
    issuer_table: Option<String>,
    /// Print SQL that removes the triggers that the same options create; all marks are kept
    #[arg(long)]
    undo: bool,
    /// With --undo, also drop the marks: the column of --add-column, the marks of --deletes keep-mark, and
    /// the tables of --guard-table and --issuer-table, even if they existed before. Stale writers are
    /// accepted if you create them again
    #[arg(long, requires = "undo")]
    drop_marks: bool,
    #[command(flatten)]
    fence: FenceArgs,
    #[command(flatten)]
    login: LoginArgs,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Required fences (PostgreSQL, MySQL)")]
#[group(requires = "guard_table", conflicts_with_all = NOT_FOR_FENCES)]
struct FenceArgs {
    /// Table whose rows may change only in a fenced transaction, named as for --table. It needs no token column
    #[arg(long, value_name = "TABLE", requires = "resource")]
    require_fence: Option<String>,
    /// Name of the lock that protects a row: a constant, or text with columns in braces, such as
    /// 'accounts/{id}'. Write a brace itself twice. With --login, it is a constant, by default the login's name
    #[arg(long, value_name = "TEMPLATE", requires = "with_resource")]
    resource: Option<String>,
    /// Accept new rows without a fence, as for keys that the database assigns. A stale writer can then create
    /// a deleted row again
    #[arg(long, requires = "require_fence")]
    exempt_inserts: bool,
    /// Columns that an UPDATE may change without a fence, separated by commas, such as last_login,updated_at.
    /// All others stay protected, also later ones. Only for PostgreSQL
    #[arg(long, value_name = "COLUMNS", requires = "require_fence")]
    exempt_columns: Vec<String>,
    /// Accept writes without a fence, and report them as warnings in the server's log. To refuse them, apply
    /// the script again without this option. Only for PostgreSQL
    #[arg(long, requires = "require_fence")]
    observe: bool,
    /// Create fencepost_fence(resource, issuer, token), which fences a transaction without a library, and
    /// protect the marks. --require-fence includes this
    #[arg(long, conflicts_with_all = ["require_fence", "resource", "exempt_inserts", "exempt_columns", "observe"])]
    fence_function: bool,
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Fenced logins (PostgreSQL)")]
#[group(requires_all = ["guard_table", "login", "issuer", "member_of"], conflicts_with_all = NOT_FOR_FENCES)]
#[group(conflicts_with_all = ["require_fence", "fence_function", "exempt_inserts", "exempt_columns", "observe", "idle_timeout"])]
struct LoginArgs {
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

impl LoginArgs {
    /// Returns `None` without `--login`.
    fn plan(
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
            return Err(EnforcementError::InvalidOptions(NOT_SHARED));
        }
        LoginScript::new(dialect, marks, name, resource, issuer, role).map(Some)
    }
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum DialectName {
    #[value(alias = "postgresql")]
    Postgres,
    Mariadb,
    #[value(name = "mysql")]
    MySql,
    Sqlite,
}

impl From<DialectName> for Dialect {
    fn from(name: DialectName) -> Self {
        match name {
            DialectName::Postgres => Self::Postgres,
            DialectName::Mariadb => Self::MariaDb,
            DialectName::MySql => Self::MySql,
            DialectName::Sqlite => Self::Sqlite,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Policy {
    Allow,
    Refuse,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum DeletePolicy {
    Refuse,
    KeepMark,
}

#[derive(Debug, Clone, Copy)]
enum ScriptKind {
    Apply,
    Undo,
    UndoAndDrop,
}

impl ScriptKind {
    fn of(args: &Args) -> Self {
        match (args.undo, args.drop_marks) {
            (false, _) => Self::Apply,
            (true, false) => Self::Undo,
            (true, true) => Self::UndoAndDrop,
        }
    }
}

pub(crate) fn run(args: &Args) -> exit::CommandResult {
    let parts = parts(args).map_err(|error| Failure::new(USAGE, error))?;
    Ok(write!(io::stdout().lock(), "{}", parts.join("\n"))?)
}

/// The scripts to print, in their order.
fn parts(args: &Args) -> Result<Vec<String>, EnforcementError> {
    let timeout = idle_timeout(args)?;
    let mut parts = if args.no_triggers && timeout.is_some() {
        // The script of the timeout creates the table.
        Vec::new()
    } else if let Some(migration) = migration(args)? {
        vec![migration]
    } else {
        scripts(args)?.iter().map(Script::to_string).collect()
    };
    match timeout {
        // Other tables share the marks, and must not lose the timeout with the fence of one.
        Some(_)
            if args.undo && (args.fence.require_fence.is_some() || args.fence.fence_function) => {}
        Some(timeout) if args.undo => parts.insert(0, timeout.undo()),
        Some(timeout) => parts.push(timeout.apply()),
        None => {}
    }
    Ok(parts)
}

fn idle_timeout(args: &Args) -> Result<Option<IdleTimeoutScript>, EnforcementError> {
    let Some(timeout) = args.idle_timeout else {
        return Ok(None);
    };
    let (Some(marks), None, None) = (&args.guard_table, &args.table, &args.issuer_table) else {
        return Err(EnforcementError::InvalidOptions(
            "--idle-timeout is only for --guard-table; for --table and --issuer-table, set \
             idle_in_transaction_session_timeout in PostgreSQL, idle_transaction_timeout in MariaDB, or wait_timeout in MySQL",
        ));
    };
    let script = IdleTimeoutScript::new(args.dialect.into(), marks, timeout)?;
    Ok(Some(if args.no_triggers {
        script.create_table()
    } else {
        script
    }))
}

/// The SQL for a migration tool, if the options ask for one.
fn migration(args: &Args) -> Result<Option<String>, EnforcementError> {
    let (dialect, fence) = (args.dialect.into(), &args.fence);
    let Some(marks) = &args.guard_table else {
        return Ok(None);
    };
    if args.no_triggers {
        if args.undo {
            return Err(EnforcementError::InvalidOptions(
                "--no-triggers creates nothing that --undo removes; to remove an idle timeout, also pass --idle-timeout",
            ));
        }
        let table = GuardTableScript::new(dialect, marks)?;
        return Ok(Some(table.table_if_missing() + ";\n"));
    }
    if let Some(plan) = args.login.plan(dialect, marks, fence.resource.as_deref())? {
        return Ok(Some(if args.undo { plan.undo() } else { plan.apply() }));
    }
    if fence.fence_function {
        let plan = FenceFunctionScript::new(dialect, marks)?;
        return Ok(Some(if args.undo { plan.undo() } else { plan.apply() }));
    }
    let (Some(table), Some(resource)) = (&fence.require_fence, &fence.resource) else {
        return Ok(None);
    };
    let mut plan = RequiredFenceScript::new(dialect, marks, table, resource)?;
    if fence.exempt_inserts {
        plan = plan.exempt_inserts();
    }
    for list in &fence.exempt_columns {
        plan = plan.exempt_columns(&Enforcement::columns(&without_blanks(list))?)?;
    }
    if fence.observe {
        if dialect == Dialect::MySql {
            return Err(EnforcementError::InvalidOptions(
                "--observe needs PostgreSQL: MySQL discards the warnings of triggers; require the fence in a test \
                 system first",
            ));
        }
        plan = plan.observe();
    }
    Ok(Some(if args.undo { plan.undo() } else { plan.apply() }))
}

/// Removes the blanks around the names of a list, but not those in double quotes.
fn without_blanks(list: &str) -> String {
    let parts = list.split('"').enumerate().map(|(n, part)| match n % 2 {
        0 => part.split(',').map(str::trim).collect::<Vec<_>>().join(","),
        _ => part.to_owned(),
    });
    parts.collect::<Vec<_>>().join("\"")
}

fn scripts(args: &Args) -> Result<Vec<Script>, EnforcementError> {
    let dialect = args.dialect.into();
    let mut scripts = Vec::new();
    if let Some(table) = &args.table {
        let plan = plan(args, dialect, table)?;
        scripts.push(match ScriptKind::of(args) {
            ScriptKind::Apply => plan.apply(),
            ScriptKind::Undo => plan.undo(),
            ScriptKind::UndoAndDrop => plan.undo_and_drop(),
        }?);
    }
    if let Some(table) = &args.guard_table {
        let table = GuardTableScript::new(dialect, table)?;
        scripts.push(match ScriptKind::of(args) {
            ScriptKind::Apply => table.apply(),
            ScriptKind::Undo => table.undo(),
            ScriptKind::UndoAndDrop => table.undo_and_drop(),
        });
    }
    if let Some(table) = &args.issuer_table {
        let table = IssuerTableScript::new(dialect, table)?;
        scripts.push(match ScriptKind::of(args) {
            ScriptKind::Apply => table.apply(),
            ScriptKind::Undo => table.undo(),
            ScriptKind::UndoAndDrop => table.undo_and_drop(),
        });
    }
    Ok(scripts)
}

fn plan(args: &Args, dialect: Dialect, table: &str) -> Result<Enforcement, EnforcementError> {
    // The script checks the options that are not set here against the installed triggers.
    let mut plan = Enforcement::of_table(dialect, table)?;
    if let Some(column) = &args.token_column {
        plan = plan.token_column(column)?;
    }
    if let Some(columns) = &args.key {
        plan = plan.key(&Enforcement::columns(columns)?)?;
    }
    if let Some(policy) = args.equal_tokens {
        plan = plan.equal_tokens(match policy {
            Policy::Allow => EqualTokens::MayWriteAgain,
            Policy::Refuse => EqualTokens::Once,
        });
    }
    if let Some(policy) = args.deletes {
        plan = plan.deletes(match policy {
            DeletePolicy::Refuse => Deletes::Refuse,
            DeletePolicy::KeepMark => Deletes::KeepMark,
        });
    }
    for columns in &args.unique {
        plan = plan.unique(&Enforcement::columns(columns)?)?;
    }
    if args.add_column {
        plan = plan.add_column();
    }
    match args.unnamed_token {
        Some(Policy::Allow) => plan.unnamed_token(UnnamedToken::Allow),
        Some(Policy::Refuse) => plan.unnamed_token(UnnamedToken::Refuse),
        None => Ok(plan),
    }
}
