//! Errors of the script generator.

/// Why no script could be generated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EnforcementError {
    /// A name that the database does not accept, or that a reviewer could misread.
    #[error("\"{name}\" cannot be the name of a {what} in {dialect}: {reason}")]
    Name {
        /// `table`, `schema`, `column`, `resource`, `role` or `login`.
        what: &'static str,
        /// The name as given, cut to 80 characters, control characters escaped.
        name: String,
        /// The database, or the option that does not accept the name.
        dialect: &'static str,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// Options that contradict each other, or that the database does not support.
    #[error("{0}")]
    InvalidOptions(&'static str),
}
