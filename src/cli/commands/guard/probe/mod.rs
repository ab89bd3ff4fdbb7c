//! `fencepost guard probe`: checks whether an HTTP service follows the header contract.
//!
//! The probe uses only HTTP, so the service can be written in any language. Each of the [`checks`] tests one
//! rule of the contract. The conformance kit tests the rules that apply to all guards, with the service as
//! its [`subject`]. This module tests the rules for headers and status codes. A [`Generator`] gives each
//! check unused resources and tokens.

mod authorities;
mod backlog;
mod check;
mod checks;
mod exchange;
mod generator;
mod header_case;
mod http_client;
mod no_answer;
mod options;
mod report;
mod restart;
mod runner;
mod subject;
mod target;
mod template;

pub(crate) use options::Args;

use std::io::{self, Write};
use std::sync::Arc;

use check::{Check, Probe, RunError};
use fencepost_core::resource::ResourceName;
use generator::Generator;
use http_client::HttpClient;
use report::{Report, Summary};
use target::Target;

use super::super::connection::OutputFormat;
use super::super::console;
use super::super::exit::{self, Failure, REFUSED, UNAVAILABLE, UNEXPECTED, USAGE};

/// The maximum number of resources that a run writes to, in addition to those of `--others`.
const OTHER_RESOURCES_MAX: u32 = 150;

pub(crate) fn run(args: &Args) -> exit::CommandResult {
    let checks = checks::all();
    if args.list_checks {
        return list(&checks, args.output);
    }
    if let Some(conflict) = args.find_conflict() {
        return Err(Failure::new(USAGE, conflict));
    }
    validate_selection(args, &checks)?;
    let Some(url) = args.url.clone() else {
        return Err(Failure::new(USAGE, "the URL is missing"));
    };
    let writers = args.concurrency as usize;
    let roots = authorities::read(&args.authorities)
        .map_err(|why| Failure::new(USAGE, format_args!("--ca {why}")))?;
    let client = HttpClient::new(args.timeout, writers, args.headers.clone(), roots);
    let prefix = args.resource_prefix.clone().unwrap_or_default();
    let generator = Generator::new(
        suffix(),
        prefix,
        args.resources.clone(),
        args.first_token.get(),
    );
    print_warning(args, &generator, &url)?;
    let mut probe = Probe {
        target: Arc::new(Target::new(args.clone(), url, client, generator)),
        runtime: tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_time()
            .build()?,
        trusts_required: false,
        findings: Vec::new(),
        observation: None,
    };
    probe_service(args, &mut probe, checks)
}

/// Checks that all selected checks exist, and that those of `--only` can run.
fn validate_selection(args: &Args, checks: &[Check]) -> exit::CommandResult {
    let exists = |name: &str| checks.iter().any(|check| check.name == name);
    let mut names = crate::lenient::items(&args.only).chain(crate::lenient::items(&args.skip));
    if let Some(unknown) = names.find(|name| !exists(name)) {
        let error = Failure::new(USAGE, format_args!("there is no check `{unknown}`"));
        return Err(error.hint("`fencepost guard probe --list-checks` lists all checks."));
    }
    for check in checks.iter().filter(|check| check.is_selected(args)) {
        if let Some(missing) = check.missing_requirement(args) {
            let error = format_args!("--only {} cannot run: {missing}", check.name);
            return Err(Failure::new(USAGE, error));
        }
    }
    Ok(())
}

/// A random suffix that makes the names of this run unique.
fn suffix() -> String {
    let drawn: u32 = rand::RngExt::random(&mut rand::make_rng::<rand::rngs::StdRng>());
    format!("{drawn:08x}")
}

fn list(checks: &[Check], output: OutputFormat) -> exit::CommandResult {
    let mut out = console::stdout(output);
    match output {
        OutputFormat::Human => {
            for check in checks {
                writeln!(out, "{:<25} {}", check.name, check.promise)?;
            }
        }
        OutputFormat::Json => {
            writeln!(out, "{}", serde_json::json!({ "checks": checks }))?;
        }
    }
    Ok(())
}

/// Warns before the first write.
fn print_warning(args: &Args, generator: &Generator, url: &str) -> io::Result<()> {
    let resources = match generator.fixed_resources() {
        [] => {
            let most = args.others + OTHER_RESOURCES_MAX;
            let prefix = generator.prefix();
            format!("at most {most} new resources, {prefix}-...")
        }
        names => {
            let names = names.iter().map(ResourceName::as_str);
            format!("the resources {}", names.collect::<Vec<_>>().join(", "))
        }
    };
    let idle = args.idle.map(humantime::format_duration);
    let idle = idle.map(|idle| format!("It also waits for {idle} without sending requests.\n"));
    let idle = idle.unwrap_or_default();
    let warning = format!(
        "Probing {method} {url}\n\
         The probe writes to {resources}, with tokens from {first} up; some are malformed or stale.\n\
         It runs up to {rounds} rounds with {writers} concurrent writers.\n\
         {idle}It overwrites existing data and leaves marks: never run it against production data.\n",
        method = args.method.as_str(),
        first = args.first_token,
        writers = args.concurrency,
        rounds = args.rounds,
    );
    match args.output {
        OutputFormat::Human => writeln!(console::stdout(args.output), "{warning}"),
        OutputFormat::Json => writeln!(console::stderr(), "{warning}"),
    }
}

fn probe_service(args: &Args, probe: &mut Probe, checks: Vec<Check>) -> exit::CommandResult {
    let (reports, stopped) = runner::run_checks(args, probe, checks)?;
    let target = &probe.target;
    let (stop, requests) = (stopped.as_ref(), target.request_count());
    let report = Report::new(&target.url, &reports, stop, requests, args.strict);
    let mut out = console::stdout(args.output);
    match args.output {
        OutputFormat::Human => report::write_summary(&mut out, &report, args.strict)?,
        OutputFormat::Json => {
            let text = serde_json::to_string(&report).map_err(io::Error::from)?;
            writeln!(out, "{text}")?;
        }
    }
    match stop {
        Some(stop) => Err(run_failure(stop, report.summary)),
        None if report.summary.fails(args.strict) => Err(Failure::silent(REFUSED)),
        None => Ok(()),
    }
}

/// Returns the error for a run that ended early. If a check has already failed, this determines the exit
/// code.
fn run_failure(stop: &RunError, summary: Summary) -> Failure {
    let (code, hint) = match stop {
        RunError::Unreachable(_) => (
            UNAVAILABLE,
            "There is no verdict. Check that the service is running and that the URL is correct.",
        ),
        RunError::Restart(_) => (UNEXPECTED, "The remaining checks did not run."),
    };
    if summary.is_broken() {
        return Failure::new(REFUSED, stop).hint("The remaining checks did not run.");
    }
    Failure::new(code, stop).hint(hint)
}
