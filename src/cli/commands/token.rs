//! `fencepost token`: makes an access token for a caller.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

use crate::certificates::{access_token::AccessToken, gitignore};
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
    /// Write the token to a new file that only you can read, and list it in the .gitignore beside it
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
}

pub(crate) fn run(args: &Args) -> exit::CommandResult {
    let AccessToken { token, hash } = AccessToken::create();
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
    gitignore::add(path);
    writeln!(stdout, "{hash}")?;
    Ok(())
}
