//! Generated statements with comments, in execution order.

use std::fmt;

use super::Dialect;

/// One statement without its final semicolon, and its comment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// Explains the statement to a reviewer; may have several lines.
    pub comment: String,
    /// The statement.
    pub sql: String,
}

/// PostgreSQL takes the operator that fits the types best from all schemas of the search path. An operator
/// for `oid` and `regclass` that another role created in `public` would run with the rights of whichever role
/// applies the script.
const SEARCH_PATH_COMMENT: &str = "\
Until the end of this transaction, ignores what other roles created in public or elsewhere: it would run\n\
with the rights of the role that applies this script.";

/// A list of statements. It displays as a file for the database's command line tool (`psql`, `mariadb`,
/// `mysql`, `sqlite3`), with comments, and in one transaction if the database supports that.
///
/// To apply it from a program, run [`Script::steps`] one by one up to the first error, inside a transaction
/// in PostgreSQL and SQLite. In MySQL, use one connection, and close it after an error, since it may have locked
/// the table. The text has lines that only the tools understand (`.bail`, `DELIMITER`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Script {
    dialect: Dialect,
    header: String,
    steps: Vec<Step>,
}

impl Script {
    pub(super) fn new(dialect: Dialect, header: impl Into<String>) -> Self {
        let mut script = Self {
            dialect,
            header: header.into(),
            steps: Vec::new(),
        };
        if dialect == Dialect::Postgres {
            script.add_step(
                SEARCH_PATH_COMMENT,
                "SET LOCAL search_path = pg_catalog, pg_temp",
            );
        }
        script
    }

    pub(super) fn add_step(&mut self, comment: impl Into<String>, sql: impl Into<String>) {
        self.steps.push(Step {
            comment: comment.into(),
            sql: sql.into(),
        });
    }

    /// Appends the steps of another script, without its search path.
    pub(super) fn append(&mut self, other: &Self) {
        let fresh = |step: &&Step| step.comment != SEARCH_PATH_COMMENT;
        self.steps.extend(other.steps.iter().filter(fresh).cloned());
    }

    /// The statements, in their order.
    #[must_use]
    pub fn steps(&self) -> &[Step] {
        &self.steps
    }

    /// Describes the script.
    #[must_use]
    pub fn header(&self) -> &str {
        &self.header
    }

    /// How to run the file so that the tool stops at the first error.
    fn usage(&self) -> &'static str {
        match self.dialect {
            Dialect::Postgres => "Apply: psql -v ON_ERROR_STOP=1 -f FILE DATABASE",
            Dialect::MariaDb => "Apply: mariadb DATABASE < FILE",
            Dialect::MySql => "Apply: mysql DATABASE < FILE",
            Dialect::Sqlite => {
                "Apply: sqlite3 DATABASE < FILE\n\
                 The lines that begin with a dot are for this tool: it stops at the first error, and waits for other writers. \
                 Other programs must omit them, and do both by themselves."
            }
        }
    }
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (keyword, rest) = match self.dialect {
            Dialect::Postgres => ("DO", "'BEGIN END'"),
            Dialect::MariaDb | Dialect::MySql => ("DO", "0"),
            Dialect::Sqlite => ("SELECT", "0 WHERE 0"),
        };
        writeln!(
            f,
            "{keyword} -- This fails if a tool joins the lines, which would turn the script into a comment.\n  {rest};"
        )?;
        comment(f, &self.header)?;
        comment(f, self.usage())?;
        let (begin, commit) = match self.dialect {
            // Suppresses a notice for each object that IF EXISTS does not find.
            Dialect::Postgres => (
                "\nBEGIN;\nSET LOCAL client_min_messages = warning;\n",
                "\nCOMMIT;\n",
            ),
            // Without `.bail`, the tool would continue to the COMMIT after a failed check.
            Dialect::Sqlite => (
                "\n.bail on\n.timeout 5000\nBEGIN IMMEDIATE;\n",
                "\nCOMMIT;\n",
            ),
            // Each statement that changes the schema commits by itself.
            Dialect::MariaDb | Dialect::MySql => ("", ""),
        };
        f.write_str(begin)?;
        for step in &self.steps {
            f.write_str("\n")?;
            comment(f, &step.comment)?;
            // The tool splits at semicolons, even inside a body, unless the delimiter changes.
            match self.dialect.is_mysql() && step.sql.contains(';') {
                true => write!(f, "DELIMITER //\n{}\n//\nDELIMITER ;\n", step.sql)?,
                false => writeln!(f, "{};", step.sql)?,
            }
        }
        f.write_str(commit)
    }
}

fn comment(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    text.lines().try_for_each(|line| writeln!(f, "-- {line}"))
}
