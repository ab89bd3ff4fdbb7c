//! The options that the scenarios share.

use crate::text::lenient;

/// Options of all scenarios.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct CommonArgs {
    /// Prefix of the names of resources and holders
    #[arg(long, default_value = "bench")]
    pub(super) prefix: String,

    /// HTTP addresses of all nodes, as host:port,host:port, to measure their CPU time, memory and log
    /// entries. For `fencepost dev`, give only the address of the leader, because all its nodes run in one
    /// process
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = lenient::parse_item)]
    pub(super) metrics: Vec<String>,
}

impl CommonArgs {
    /// Returns the addresses of `--metrics`.
    pub(super) fn metrics(&self) -> Vec<String> {
        lenient::items(&self.metrics).map(str::to_owned).collect()
    }
}
