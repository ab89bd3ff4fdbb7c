//! The commands in the help of `fencepost guard` work as printed, on a new cluster.

use fencepost_testing::{databases, nodes::Cluster};

use crate::{Run, fencepost, finish, shell, stable_cluster};

async fn page(words: &[&str]) -> String {
    let run = fencepost(&[words, &["--help"]].concat()).await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    run.stdout
}

#[tokio::test]
async fn the_examples_work() {
    let cluster = stable_cluster().await;
    for (words, examples) in [
        (&["guard"][..], 3),
        (&["guard", "admit"], 2),
        (&["guard", "report"], 2),
    ] {
        let page = page(words).await;
        let lines: Vec<_> = page.lines().filter(|l| l.contains("TOKEN=$(")).collect();
        assert_eq!(lines.len(), 1, "{page}");
        let from = page.lines().skip_while(|line| *line != lines[0]);
        let script: Vec<_> = from.take(examples).collect();
        assert!(script[1..].iter().all(|line| line.contains("$TOKEN")));
        // The next example needs the same resource.
        let resource = lines[0].split_whitespace().nth(2).unwrap();
        let script = format!(
            "open-door() {{ echo open; }}\n{}\nfencepost release {resource} $TOKEN",
            script.join("\n")
        );
        let run = finish(&mut shell(&cluster, &script)).await;
        assert_eq!((run.code, run.stderr.as_str()), (Some(0), ""), "{script}");
        let opens = script.contains("&& open-door");
        assert_eq!(run.stdout.contains("\nopen\n"), opens, "{}", run.stdout);
    }
}

/// Runs the query from `guard report --help`, with this database.
async fn run_documented_query(cluster: &Cluster, database: &str) -> Run {
    let page = page(&["guard", "report"]).await;
    let from = page.find("  psql ").expect("the help contains a query");
    let end = "fencepost guard report --from -";
    let until = page
        .find(end)
        .expect("the output of the query is piped into the report")
        + end.len();
    let script = &page[from..until];
    assert!(script.contains("psql -XAt bank "), "{script}");
    let script = script.replace("-XAt bank ", &format!("-XAt '{database}' "));
    finish(&mut shell(cluster, &script)).await
}

#[tokio::test]
async fn the_printed_query_escapes_names() {
    let postgres = databases::postgres();
    let cluster = stable_cluster().await;
    let database = postgres.fresh("bank").await;
    let missing = run_documented_query(&cluster, &database).await;
    assert_ne!(
        missing.code,
        Some(0),
        "there is no table: {}",
        missing.stdout
    );
    assert!(
        missing
            .stderr
            .contains("there is no token in standard input")
    );

    let script = format!(
        "token=$(fencepost acquire a --quiet)
         psql -XAtq -v ON_ERROR_STOP=1 '{database}' -c \"
           CREATE TABLE fencing_marks (resource text, issuer text, token bigint);
           INSERT INTO fencing_marks VALUES ('a', 'fencepost', $token),
             ('door:7', 'fencepost', 1), ('100% sure', 'other:b', 2), ('%3A%', 'fencepost', $token + 50000)\"
         echo $token"
    );
    let run = finish(&mut shell(&cluster, &script)).await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    let token: u64 = run.stdout.trim().parse().unwrap();
    let run = run_documented_query(&cluster, &database).await;
    assert_eq!(run.code, Some(3), "{}", run.stderr);
    let expected = format!(
        "never issued  fencepost:%253A%25:{}\nforeign       other%3Ab:100%25%20sure:2\n",
        token + 50_000
    );
    assert_eq!(run.stdout, expected);
    let counts = "of 4 tokens, 2 are fine, 1 were never issued, and 1 are of another issuer";
    run.assert_reports(counts);
}

#[tokio::test]
async fn the_usage_of_report_has_two_lines() {
    let page = page(&["guard", "report"]).await;
    for line in [
        "Usage: fencepost guard report [OPTIONS] <RESOURCE> <TOKEN>",
        "       fencepost guard report [OPTIONS] --from <FILE>",
    ] {
        assert!(page.lines().any(|found| found == line), "{page}");
    }
}
