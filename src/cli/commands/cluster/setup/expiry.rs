//! Reports all certificates in the directory of a cluster, also those that `fencepost cert` has created there.

use std::path::Path;

use time::OffsetDateTime;

use super::directory::{file_names, read_text};
use crate::certificates::files::read_certificates;
use crate::certificates::validity::{CaValidity, find_ca};
use crate::output::exit::Failure;
use crate::output::table::{Align, Columns};
use crate::text::shell::quote;

const CA: &str = "ca.pem";
const FORMER_CA: &str = "it has another CA than ops.pem: replace it before you remove that CA";

/// Returns a table that begins with the first certificate to expire, and warnings about those that need a replacement.
pub(super) fn report(path: &Path, now: OffsetDateTime) -> Result<(String, Vec<String>), Failure> {
    let trusted = read_certificates(&path.join(CA))?;
    let of_operator = read_certificates(&path.join("ops.pem"))?;
    let current_ca = find_ca(&of_operator, &trusted);
    let (mut rows, mut warnings) = (Vec::new(), Vec::new());
    for name in file_names(path, &[".pem", ".crt"])? {
        let file = path.join(&name);
        let all = match read_certificates(&file) {
            Ok(all) => all,
            Err(_) if read_text(&file).is_ok_and(|text| text.contains(" KEY-----")) => continue,
            Err(failure) => {
                warnings.push(format!("a file is not checked: {}", failure.message()));
                continue;
            }
        };
        // Each CA counts by itself. In any other file, intermediate CAs follow the certificate.
        for sent in all.chunks(if name == CA { 1 } else { all.len() }) {
            let Ok((_, certificate)) = x509_parser::parse_x509_certificate(&sent[0]) else {
                continue;
            };
            let cas = CaValidity::new((name.as_ref(), sent), (CA.as_ref(), &trusted), now);
            let ca = find_ca(sent, &trusted);
            let validity = match ca {
                None if !certificate.is_ca() => Err(format!("its CA is not in {CA}")),
                _ => cas.describe(&certificate, now),
            };
            let problem = validity.as_ref().err().map(String::as_str);
            let problem = problem.or((ca != current_ca).then_some(FORMER_CA));
            // A former CA may stay in its file. The certificates of a CA in use warn of its end.
            if let Some(problem) = problem.or(cas.warning(&certificate, now))
                && !certificate.is_ca()
            {
                warnings.push(format!("{}: {problem}", file.display()));
            }
            let row = [name.clone(), validity.unwrap_or_else(|problem| problem)];
            rows.push((certificate.validity().not_after, row));
        }
    }
    rows.sort();
    let rows = Vec::from_iter(rows.into_iter().map(|(_, row)| row));
    let columns = Columns::fit([Align::Left; 2], &rows);
    let table = String::from_iter(rows.iter().map(|row| format!("  {}\n", columns.row(row))));
    let text = format!(
        "Validity of the certificates:\n{table}\
         Renew those of the nodes and the operator in time: fencepost cluster bundle --renew --dir {}\n\
         For any other, repeat its `fencepost cert` command with --force, and give the caller its new files.",
        quote(&path.display().to_string())
    );
    Ok((text, warnings))
}
