//! Locks acquired and released per second. The clients take turns, so that a slow phase of the machine affects all.

use std::time::Duration;

use fencepost_testing::{binary::client_program, nodes::Cluster};
use serde_json::json;

use crate::{ETCD, Settings, driver::Driver, servers::Etcd, start_driver};

const HOLDERS: [u32; 2] = [1, 64];

pub(crate) async fn measure(settings: &Settings, cluster: &Cluster) {
    let mut etcd = None;
    let mut drivers = Vec::new();
    for client in &settings.clients {
        if client != ETCD {
            drivers.push((client.as_str(), start_driver(client, cluster).await));
            continue;
        }
        let etcd = etcd.get_or_insert_with(Etcd::start);
        etcd.wait_for_leader().await;
        let mut command = client_program(ETCD, "driver");
        command.env("ETCD_ENDPOINTS", etcd.endpoints());
        drivers.push((ETCD, Driver::start(&mut command).await));
    }
    for (name, driver) in &drivers {
        let factor = if *name == "java" { 5 } else { 1 };
        cycle(driver, "warm-up", HOLDERS[1], settings.warm_up * factor).await;
    }
    let mut rates = vec![HOLDERS.map(|_| Vec::new()); drivers.len()];
    for round in 1..=settings.rounds {
        eprintln!("round {round} of {}", settings.rounds);
        for (column, holders) in HOLDERS.into_iter().enumerate() {
            let id = format!("{round}-{holders}");
            for ((_, driver), rates) in drivers.iter().zip(&mut rates) {
                rates[column].push(cycle(driver, &id, holders, settings.duration).await);
            }
        }
    }
    println!(
        "Locks a second, median (and range) of {} rounds of {:?}:\n",
        settings.rounds, settings.duration
    );
    println!(
        "| client | {} holder | {} holders |\n|---|--:|--:|",
        HOLDERS[0], HOLDERS[1]
    );
    for ((name, _), rates) in drivers.iter().zip(rates) {
        println!("| {name} | {} |", rates.map(summary).join(" | "));
    }
}

async fn cycle(driver: &Driver, id: &str, holders: u32, duration: Duration) -> u64 {
    let prefix = format!("cycle/{}/", driver.process.child.id());
    let fields = json!({"prefix": prefix, "holders": holders, "duration_ms": duration.as_millis()});
    driver.send_with("cycle", id, fields);
    tokio::time::sleep(duration).await;
    let cycled = driver.expect(id, "cycled").await;
    cycled["count"].as_u64().unwrap() * 1_000 / cycled["elapsed_ms"].as_u64().unwrap().max(1)
}

fn summary(mut rates: Vec<u64>) -> String {
    rates.sort_unstable();
    let last = rates.len() - 1;
    let median = rates[last / 2].midpoint(rates[last.div_ceil(2)]);
    format!("{median} ({} to {})", rates[0], rates[last])
}
