//! The results as Markdown tables.

use crate::{
    common::{markdown::format_table, number::number, summary::Summary},
    contenders::{Api, Case, Contender, Language},
    leases,
    results::Results,
};

/// Formats the tables of `docs/benchmarks.md`.
pub(crate) fn write(results: &Results) -> String {
    against_usual_libraries(results)
}

/// Formats further figures, which show developers what limits a client. The documents leave them out.
pub(crate) fn for_developers(results: &Results) -> String {
    let rate = |contender, case| results.rate(contender, case).map(Summary::with_range);
    let cpu_times = |contender, case| {
        let servers = results.summary(contender, case, |turn| turn.server_cpu_us_per_lock)?;
        let clients = results.summary(contender, case, |turn| turn.client_cpu_us_per_lock)?;
        let [servers, clients] = [servers.median, clients.median].map(number);
        Some(format!("{servers} / {clients}"))
    };
    let cpu_title = "CPU time per lock: servers / clients, µs";
    let mut tables = vec![
        by_contender(results, "locks per second", rate),
        by_contender(results, cpu_title, cpu_times),
        failovers(results),
        against_limits(results),
        hand_overs_on_streams(results),
        hand_overs_by_ttl(results),
        setup(results),
    ];
    tables.retain(|table| !table.is_empty());
    tables.join("\n")
}

fn hand_overs_on_streams(results: &Results) -> String {
    let rows = Language::ALL.map(|language| {
        let [own, other] = [Api::Client, Api::SingleCalls].map(|api| language.with(api));
        let ratio = results.ratio(own, other, Case::HandOvers);
        (own.to_string(), vec![ratio.map(Summary::with_range)])
    });
    format_table("hand-overs", &["÷ its single calls"], rows)
}

fn hand_overs_by_ttl(results: &Results) -> String {
    let cases = [Case::HandOvers, Case::ShortTtlHandOvers];
    let [own, usual] = [Api::Client, Api::Usual].map(|api| Language::Java.with(api));
    let row = |name: String, summaries: [Option<Summary>; 2]| {
        let cells = summaries.map(|summary| summary.map(Summary::with_range));
        (name, cells.to_vec())
    };
    let rates = |it: Contender| row(it.to_string(), cases.map(|case| results.rate(it, case)));
    let ratios = cases.map(|case| results.ratio(own, usual, case));
    let ratios = row(format!("{own} ÷ {}", usual.name()), ratios);
    let rows = [rates(own), rates(usual), ratios];
    format_table("hand-overs per second", &cases, rows)
}

/// Names the machine and the systems.
fn setup(results: &Results) -> String {
    let mut text = format!(
        "The machine has {} cores ({}), and the nodes run {}.",
        results.cores, results.processor, results.program
    );
    if !results.versions.is_empty() {
        text += &format!(
            " The other libraries call {}.",
            results.versions.join(" and ")
        );
    }
    text + "\n"
}

fn clients(results: &Results) -> impl Iterator<Item = Contender> {
    let contenders = results.contenders().into_iter();
    contenders.filter(|contender| contender.is_client())
}

fn against_usual_libraries(results: &Results) -> String {
    let rows = clients(results).map(|own| {
        let usual = own.language.with(Api::Usual);
        let ratio = |case| results.ratio(own, usual, case).map(Summary::with_range);
        let name = format!("{own} ÷ {}", usual.name());
        (name, Case::ALL.map(ratio).to_vec())
    });
    format_table("ratio of locks per second", &Case::ALL, rows)
}

fn against_limits(results: &Results) -> String {
    let case = Case::ManyHolders;
    let rows = clients(results).map(|own| {
        let others = [
            own.language.with(Api::SingleCalls),
            Language::Rust.with(Api::Client),
        ];
        let ratio = |other| results.ratio(own, other, case).filter(|_| other != own);
        let cells = others.map(|other| ratio(other).map(Summary::with_range));
        (own.to_string(), cells.to_vec())
    });
    let columns = ["÷ its single calls", "÷ Rust"];
    format_table(&format!("ratio with {case}"), &columns, rows)
}

/// Formats a table with a row for each contender, and a column for each case.
fn by_contender(
    results: &Results,
    title: &str,
    cell: impl Fn(Contender, Case) -> Option<String>,
) -> String {
    let rows = results.contenders().into_iter().map(|contender| {
        let is_shown = |case| (contender.api, case) != (Api::SingleCalls, Case::HandOvers);
        let cells = Case::ALL.map(|case| cell(contender, case).filter(|_| is_shown(case)));
        (contender.to_string(), cells.to_vec())
    });
    format_table(title, &Case::ALL, rows)
}

fn failovers(results: &Results) -> String {
    let rows = results.failovers.iter().map(|failover| {
        let cells = [
            failover.lost_leases.to_string(),
            failover.threads.to_string(),
            format!("{} MiB", failover.resident_mib),
            format!("{} MiB", failover.resident_mib_at_start),
        ];
        (failover.contender.to_string(), cells.map(Some).to_vec())
    });
    let title = format!("{} leases, leader killed", number(leases::COUNT.into()));
    let columns = ["lost", "threads", "memory", "memory before the first call"];
    format_table(&title, &columns, rows)
}
