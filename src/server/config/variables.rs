//! Finds likely mistakes in the environment of a node. Other programs share it, so only a misspelled setting can be an error.

use super::{
    ConfigError, Sources,
    settings::{CONFIG_ENV, SETTINGS, Setting},
    sources::{VARIABLE_PREFIX, nearest},
};

/// The variables that clients read, and those that `fencepost hold` sets, without the prefix.
const OF_CLIENTS: [&str; 17] = [
    "ACCESS_TOKEN_FILE",
    "ALL_LEASES",
    "CA",
    "CERT",
    "CLUSTER_ID",
    "ENDPOINTS",
    "FOLLOW_MEMBERS",
    "GATE_URL",
    "HOLD",
    "HOLDER",
    "KEY",
    "RESOURCE",
    "SEQUENCER",
    "SEQUENCERS",
    "SINGLE_CALLS",
    "TIMEOUT",
    "TOKEN",
];

/// The likely mistakes in a node's variables. None shows a value, because it may be a secret.
#[derive(Debug, Default)]
pub struct VariableMistakes {
    /// Variables whose names are close to that of a setting.
    pub misspellings: Vec<ConfigError>,
    /// Other unknown names, and suspicious values.
    pub warnings: Vec<String>,
}

impl Sources {
    /// Finds likely mistakes in the variables, such as an unknown name.
    #[must_use]
    pub fn mistakes(&self) -> VariableMistakes {
        let mut mistakes = VariableMistakes::default();
        for (variable, value) in &self.environment {
            match variable.strip_prefix(VARIABLE_PREFIX) {
                Some(name) if !value.is_empty() => mistakes.check(name, value),
                _ => {}
            }
        }
        mistakes
    }
}

impl VariableMistakes {
    fn check(&mut self, name: &str, value: &str) {
        let variable = format!("{VARIABLE_PREFIX}{}", name.escape_debug());
        if let Some((syntax, remedy)) = stray_syntax(value).zip(remedy_for_stray_syntax(name)) {
            self.warnings
                .push(format!("{variable} has {syntax} in its value; {remedy}"));
        }
        if is_known(name, value) {
            return;
        }
        // A setting's name with a suffix is no misspelling: a script may keep its own values in such variables.
        let has_suffix = node_variables().any(|known| name.starts_with(&known));
        let ignored = format!("{variable} is not a setting, so the node ignores it");
        match nearest(&name.to_ascii_uppercase(), node_variables()) {
            Some(setting) if has_suffix => {
                self.warnings.push(format!("{ignored}; did you mean {VARIABLE_PREFIX}{setting}?"));
            }
            Some(setting) => self.misspellings.push(ConfigError::general(format!(
                "{variable} looks like a misspelled setting: rename it to {VARIABLE_PREFIX}{setting}, or remove it"
            ))),
            None => self.warnings.push(ignored),
        }
    }
}

/// Whether a node, a client, a test or Kubernetes uses this name.
fn is_known(name: &str, value: &str) -> bool {
    node_variables().any(|known| known == name)
        || OF_CLIENTS.contains(&name)
        || name.starts_with("TEST_")
        || name == "BINARY"
        || is_service_link(name, value)
}

/// Finds what some readers of an environment file leave in a value.
fn stray_syntax(value: &str) -> Option<&'static str> {
    if value.starts_with(['"', '\'']) {
        Some("quotes")
    } else if value.contains(" #") {
        Some("a comment")
    } else if value.trim() != value {
        Some("a stray space or line ending")
    } else {
        None
    }
}

/// Covers the settings from which the node would silently create something with a wrong name.
fn remedy_for_stray_syntax(name: &str) -> Option<&'static str> {
    match name {
        "ISSUER" => Some(
            "correct it unless the cluster has already formed, because its issuer can never change",
        ),
        "DATA_DIR" => {
            Some("correct it, but first stop the node and move any data that it has stored there")
        }
        "AUDIT_LOG" => Some("correct it, because the node takes the path literally"),
        _ => None,
    }
}

/// Returns the names without the prefix, which would make all of them look alike.
fn node_variables() -> impl Iterator<Item = String> {
    let settings = SETTINGS.iter().map(Setting::env);
    settings
        .chain([CONFIG_ENV.to_owned()])
        .map(|variable| variable.trim_start_matches(VARIABLE_PREFIX).to_owned())
}

/// Kubernetes describes each service in variables that begin with the service's name, such as `fencepost-peers`.
fn is_service_link(name: &str, value: &str) -> bool {
    let words: Vec<_> = name.split('_').collect();
    match words[..] {
        [.., "SERVICE", "HOST"]
        | [.., "PORT", _, "TCP" | "UDP"]
        | [.., "PORT", _, "TCP" | "UDP", _] => true,
        [.., "PORT"] if value.contains("://") => true,
        _ => name.contains("SERVICE_PORT"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mistakes(assignment: &str) -> VariableMistakes {
        let (name, value) = assignment.split_once('=').unwrap();
        let variable = (format!("FENCEPOST_{name}"), value.to_owned());
        let sources = Sources::default().with_environment([variable]);
        sources.mistakes()
    }

    fn warnings(assignment: &str) -> String {
        let mistakes = mistakes(assignment);
        assert!(mistakes.misspellings.is_empty(), "{mistakes:?}");
        mistakes.warnings.concat()
    }

    #[test]
    fn a_setting_with_a_suffix_causes_a_warning_that_names_it() {
        for (wrong, right) in [
            ("HEARTBEAT_INTERVAL", "HEARTBEAT"),
            ("ISSUER_NAME", "ISSUER"),
            ("CONFIG_FILE", "CONFIG"),
            ("LISTEN_PORT", "LISTEN"),
        ] {
            let expected = format!(
                "FENCEPOST_{wrong} is not a setting, so the node ignores it; did you mean FENCEPOST_{right}?"
            );
            assert_eq!(warnings(&format!("{wrong}=secret")), expected);
        }
        assert!(warnings("PORT=7100").ends_with("ignores it"));
    }

    #[test]
    fn only_a_misspelling_is_an_error() {
        for (wrong, right) in [
            ("JION", "JOIN"),
            ("join", "JOIN"),
            ("log-level", "LOG_LEVEL"),
            ("AUDITLOG", "AUDIT_LOG"),
            ("MAX_CONNECTION", "MAX_CONNECTIONS"),
        ] {
            let error = mistakes(&format!("{wrong}=1")).misspellings[0].to_string();
            assert!(error.contains(&format!("to FENCEPOST_{right},")), "{error}");
        }
        for (name, value) in [
            ("JION", ""),
            ("ISSUER_NAME", "a"),
            ("DATA_DIR2", "a"),
            ("VERSION", "1"),
            ("PEER_PORT", "tcp://10.0.0.1:7200"),
            ("PEER_SERVICE_HOST", "10.0.0.1"),
        ] {
            assert!(mistakes(&format!("{name}={value}")).misspellings.is_empty());
        }
    }

    #[test]
    fn settings_and_the_variables_of_other_programs_cause_no_warning() {
        for harmless in [
            "ISSUER=prod",
            "CONFIG=node.toml",
            "AUDITLOG=",
            "ENDPOINTS=a:1",
            "TEST_FULL=1",
            "SERVICE_HOST=10.0.0.1",
            "SERVICE_PORT=7100",
            "PEERS_SERVICE_PORT_RAFT=7200",
            "PORT=tcp://10.0.0.1:7100",
            "1_PORT_7100_TCP=tcp://10.0.0.1:7100",
            "PORT_7100_TCP_PORT=7100",
            "PORT_7100_TCP_ADDR=10.0.0.1",
        ] {
            assert_eq!(warnings(harmless), "");
        }
    }

    #[test]
    fn stray_syntax_in_a_name_or_a_path_causes_a_warning() {
        for name in ["ISSUER", "DATA_DIR", "AUDIT_LOG"] {
            for (value, expected) in [
                ("\"prod\"", "has quotes"),
                ("'prod'", "has quotes"),
                ("prod # ours", "has a comment"),
                ("prod\r", "line ending"),
            ] {
                let warning = warnings(&format!("{name}={value}"));
                assert!(warning.contains(expected), "{name}={value}");
            }
            assert_eq!(warnings(&format!("{name}=team's node#1")), "");
        }
    }
}
