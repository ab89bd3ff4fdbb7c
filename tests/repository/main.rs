//! Checks that no compiler or linter makes: documents must match the code, and files the layout.
//!
//! Each check is a pure function from a [`tree::Tree`] to a list of problems. One test runs it on the real files. Another
//! one runs it on a small example with a problem, to prove that the check still works.

mod alerts;
mod documents;
mod exit_codes;
mod figures;
mod imports;
mod installed_manual;
mod layout;
mod markdown;
mod metrics;
mod named_pages;
mod promises;
mod reading_paths;
mod samples;
mod snippets;
mod test_switches;
mod tree;
mod troubleshooting;
