//! `fencepost token`: makes an access token for a caller.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

use fencepost_core::secrets::{TOKEN_DIGITS, TOKEN_PREFIX};
use sha2::{Digest, Sha256};

use crate::output::exit::{self, Failure, USAGE};
use crate::output::{OutputFormat, console};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A caller proves who it is with a client certificate or with an access token. This command makes a token. The \
token goes to the caller, and its hash into the access file of all nodes:

  [nightly]
  tokens = [\"sha256:...\"]
  hold = [\"batch/\"]

Without --file, the first line of the output is the token, and the second line its hash.

Example:
  fencepost token --file nightly.token    # writes the token, and prints its hash")]
pub(crate) struct Args {
    /// Write the token to a new file that only you can read
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
}

#[expect(clippy::disallowed_methods, reason = "a secret must be random")]
pub(crate) fn run(args: &Args) -> exit::CommandResult {
    let secret: [u8; TOKEN_DIGITS / 2] = rand::random();
    let token = format!("{TOKEN_PREFIX}{}", hex(&secret));
    let hash = format!("sha256:{}", hex(&Sha256::digest(token.as_bytes())));
    let mut stdout = console::stdout(OutputFormat::Human);
    let Some(path) = &args.file else {
        writeln!(stdout, "{token}\n{hash}")?;
        return Ok(());
    };
    let cannot_write = |error| {
        let message = format!("cannot write the token to {}: {error}", path.display());
        Failure::new(USAGE, message)
    };
    let mut options = OpenOptions::new();
    let file = options.write(true).create_new(true).mode(0o600).open(path);
    writeln!(file.map_err(cannot_write)?, "{token}").map_err(cannot_write)?;
    writeln!(stdout, "{hash}")?;
    Ok(())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
