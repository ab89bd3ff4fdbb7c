//! Says what a bundle changes on a machine.
//!
//! A bundle from an outdated copy of the cluster's directory is valid, and may be the newest one. Only its effect shows the mistake.

use std::collections::BTreeSet;

use fencepost_core::secrets::hide_certain;
use x509_parser::certificate::X509Certificate;

use super::bundle::{ACCESS, Bundle, CA, CERTIFICATE, FILES, SETTINGS, installed_path};
use crate::certificates::names::alternative_names;
use crate::certificates::validity::find_ca;
use crate::text::time::date;

pub(super) const WAY_BACK: &str = "see \"An outdated directory\" in docs/reference/cluster.md";

/// Lists the files that differ, each with what it loses (`-`) and gains (`+`).
pub(super) fn describe(old: &Bundle, new: &Bundle) -> String {
    let mut text = String::new();
    let has_changed = |file: &&str| old.files[file] != new.files[file];
    for file in FILES.into_iter().filter(has_changed) {
        text += &format!("Changes {}\n", installed_path(file).display());
        let (before, after) = (facts(old, file), facts(new, file));
        let lost = before.difference(&after).map(|it| format!("  - {it}\n"));
        let gained = after.difference(&before).map(|it| format!("  + {it}\n"));
        text.extend(lost.chain(gained));
    }
    match text.is_empty() {
        true => "No file changes.\n".to_owned(),
        // An edit on the machine may have put an access token where its hash belongs.
        false => hide_certain(&text),
    }
}

/// Returns the changes that end the locks of a caller, or can separate this node from the others.
pub(super) fn warnings(old: &Bundle, new: &Bundle) -> Vec<String> {
    let mut warnings = Vec::new();
    let (before, after) = (old.table(ACCESS), new.table(ACCESS));
    for (caller, entry) in &before {
        let removed = match after.get(caller) {
            None => format!("the caller {caller}, which then loses its locks"),
            Some(kept) if !lists(entry).is_subset(&lists(kept)) => {
                format!("a credential or a right of the caller {caller}")
            }
            Some(_) => continue,
        };
        warnings.push(format!(
            "the bundle removes {removed}. If that is a mistake, {WAY_BACK}"
        ));
    }
    // The other nodes probably have the files that this one had.
    if trusts(old, old) && !(trusts(old, new) && trusts(new, old)) {
        warnings.push(
            "nodes with the former CAs and nodes with these refuse each other. The bundle is from another directory, or skips \
             a step of \"Replace the CA\" in docs/reference/certificates.md"
                .to_owned(),
        );
    }
    warnings
}

/// The credentials and rights of a caller, without its limits.
fn lists(entry: &toml::Value) -> BTreeSet<String> {
    let keys = entry.as_table().into_iter().flatten();
    let granting = keys.filter(|(_, value)| value.is_array() || value.as_bool() == Some(true));
    granting
        .flat_map(|(key, value)| flatten(key, value))
        .collect()
}

/// Whether a node with the files of `verifier` knows the CA of the node with the files of `other`.
fn trusts(verifier: &Bundle, other: &Bundle) -> bool {
    let (sent, trusted) = (other.certificates(CERTIFICATE), verifier.certificates(CA));
    find_ca(&sent, &trusted).is_some()
}

/// What a file says, in lines that can be compared. A key has none.
fn facts(bundle: &Bundle, file: &str) -> BTreeSet<String> {
    match file {
        SETTINGS | ACCESS => {
            let table = bundle.table(file);
            let lines = table.iter().flat_map(|(key, value)| flatten(key, value));
            lines.collect()
        }
        CA | CERTIFICATE => {
            let all = bundle.certificates(file);
            let parsed = all
                .iter()
                .map(|der| x509_parser::parse_x509_certificate(der));
            let parsed = parsed.flatten();
            parsed.flat_map(|(_, it)| certificate_facts(&it)).collect()
        }
        _ => BTreeSet::new(),
    }
}

fn flatten(key: &str, value: &toml::Value) -> Vec<String> {
    match value {
        toml::Value::Table(table) => table
            .iter()
            .flat_map(|(inner, value)| flatten(&format!("{key}.{inner}"), value))
            .collect(),
        toml::Value::Array(items) => items.iter().map(|it| format!("{key} has {it}")).collect(),
        value => vec![format!("{key} = {value}")],
    }
}

fn certificate_facts(certificate: &X509Certificate<'_>) -> Vec<String> {
    let end = date(certificate.validity().not_after.to_datetime());
    let names = alternative_names(certificate).into_iter();
    let names = names.map(|name| format!("the name {name}"));
    let issuer = format!("from {}, until {end}", certificate.issuer());
    names.chain([issuer]).collect()
}

#[cfg(test)]
mod tests {
    use time::OffsetDateTime;

    use super::*;
    use crate::certificates::authority::Target;
    use crate::certificates::names::Name;

    fn bundle(files: &[(&'static str, &str)]) -> Bundle {
        let all = FILES
            .map(|file| (file, ""))
            .into_iter()
            .chain(files.iter().copied());
        let files = all.map(|(file, text)| (file, text.to_owned())).collect();
        Bundle { files, created: 0 }
    }

    #[test]
    fn each_changed_entry_is_listed_and_no_key() {
        let key = super::super::bundle::KEY;
        let old = bundle(&[
            (ACCESS, "[a]\nhold = ['x', 'y']"),
            (SETTINGS, "issuer = 'p'"),
        ]);
        let new = bundle(&[
            (ACCESS, "a.hold = ['z', 'y']"),
            (SETTINGS, "issuer = 'p'"),
            (key, "secret"),
        ]);
        assert_eq!(describe(&old, &old), "No file changes.\n");
        assert_eq!(
            describe(&old, &new),
            "Changes /etc/fencepost/node/node-key.pem\nChanges /etc/fencepost/node/access.toml\n  - a.hold has \"x\"\n  + a.hold has \"z\"\n"
        );
    }

    #[test]
    fn only_what_a_caller_loses_is_a_warning() {
        let old = bundle(&[(
            ACCESS,
            "a = {hold = ['x'], tokens = ['t'], operate = true, max_grants = 1}",
        )]);
        for (new, warning) in [
            (
                "a = {hold = ['y', 'x'], tokens = ['t'], operate = true}\nb = {}",
                None,
            ),
            ("b = {}", Some("removes the caller a,")),
            (
                "a = {hold = ['x'], tokens = ['u'], operate = true}",
                Some("of the caller a."),
            ),
            (
                "a = {hold = ['x'], tokens = ['t'], operate = false}",
                Some("of the caller a."),
            ),
        ] {
            let found = warnings(&old, &bundle(&[(ACCESS, new)])).concat();
            assert!(
                warning.map_or(found.is_empty(), |part| found.contains(part)),
                "{new}: {found}"
            );
        }
    }

    #[test]
    fn a_skipped_step_of_a_new_ca_is_a_warning() {
        let [(old_ca, old), (new_ca, new)] = ["old", "new"].map(|name| {
            let (dir, now) = (tempfile::tempdir().unwrap(), OffsetDateTime::now_utc());
            let target = Target {
                dir: dir.path().to_owned(),
                force: false,
            };
            let (ca, _) = target.create_ca(name, 9, now).unwrap();
            let node = target.sign_node("a", Name::Dns("a".to_owned()), &[], 9, now);
            (
                std::fs::read_to_string(ca.certificate).unwrap(),
                node.unwrap().certificate,
            )
        });
        let both = old_ca.clone() + &new_ca;
        let steps = [
            (&old_ca, &old),
            (&both, &old),
            (&both, &new),
            (&new_ca, &new),
        ];
        let steps = steps.map(|(ca, own)| bundle(&[(CA, ca), (CERTIFICATE, own)]));
        for (from, to) in (0..4).flat_map(|from| (0..4).map(move |to| (from, to))) {
            let is_silent = warnings(&steps[from], &steps[to]).is_empty();
            assert_eq!(is_silent, from.abs_diff(to) <= 1, "{from} to {to}");
        }
        assert!(describe(&steps[2], &steps[3]).contains("  - from CN=old, until 20"));
    }
}
