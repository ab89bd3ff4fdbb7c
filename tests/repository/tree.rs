//! The text files of the repository.

use std::fs;
use std::path::Path;

/// The directories in which the tools of the clients keep dependencies and results.
const NOT_SOURCE: [&str; 8] = [
    ".mypy_cache",
    ".pytest_cache",
    ".venv",
    "build",
    "dist",
    "node_modules",
    "target",
    "venv",
];

/// A file with its path from the root, separated by `/`.
pub(crate) struct File {
    pub(crate) path: String,
    pub(crate) text: String,
}

/// The files that a check can read.
#[derive(Default)]
pub(crate) struct Tree {
    pub(crate) files: Vec<File>,
}

impl Tree {
    /// Reads the files of this repository.
    pub(crate) fn read() -> Self {
        Self::read_from(Path::new(env!("CARGO_MANIFEST_DIR")))
    }

    /// Reads a directory that has the layout of the repository.
    pub(crate) fn read_from(root: &Path) -> Self {
        let mut tree = Self::default();
        for name in [
            "src", "tests", "benches", "examples", "docs", "deploy", "proto", "clients", "tools",
            ".ci", ".github",
        ] {
            tree.read_directory(root, &root.join(name));
        }
        for entry in fs::read_dir(root).expect("the package directory must be readable") {
            let path = entry.expect("its entries must be readable").path();
            if path.is_file() {
                tree.read_file(root, &path);
            }
        }
        tree.files.sort_by(|a, b| a.path.cmp(&b.path));
        assert!(
            tree.files.len() > 20,
            "too few files found in {}",
            root.display()
        );
        tree
    }

    /// Creates an example, to test a check.
    pub(crate) fn from_files(files: &[(&str, &str)]) -> Self {
        let file = |&(path, text): &(&str, &str)| File {
            path: path.to_owned(),
            text: text.to_owned(),
        };
        Self {
            files: files.iter().map(file).collect(),
        }
    }

    /// Returns the text of a file, or an empty text if it does not exist.
    pub(crate) fn text(&self, path: &str) -> &str {
        self.files
            .iter()
            .find(|file| file.path == path)
            .map_or("", |file| &file.text)
    }

    /// Whether a file or directory with this path exists.
    pub(crate) fn has(&self, path: &str) -> bool {
        let path = path.trim_end_matches('/');
        let below = format!("{path}/");
        self.files
            .iter()
            .any(|file| file.path == path || file.path.starts_with(&below))
    }

    /// Returns the files whose path starts with one of `prefixes` and ends with `suffix`.
    pub(crate) fn files_in<'a>(
        &'a self,
        prefixes: &'a [&str],
        suffix: &'a str,
    ) -> impl Iterator<Item = &'a File> {
        self.files.iter().filter(move |file| {
            file.path.ends_with(suffix)
                && prefixes.iter().any(|prefix| file.path.starts_with(prefix))
        })
    }

    fn read_directory(&mut self, root: &Path, directory: &Path) {
        let Ok(entries) = fs::read_dir(directory) else {
            return;
        };
        for entry in entries {
            let path = entry.expect("directory entries must be readable").path();
            if NOT_SOURCE.iter().any(|name| path.ends_with(name)) {
                continue;
            }
            if path.is_dir() {
                self.read_directory(root, &path);
            } else {
                self.read_file(root, &path);
            }
        }
    }

    /// Reads a file. Binary files have an empty text.
    fn read_file(&mut self, root: &Path, path: &Path) {
        let text = fs::read_to_string(path).unwrap_or_default();
        let path = path.strip_prefix(root).expect("the path is below the root");
        self.files.push(File {
            path: path.to_string_lossy().replace('\\', "/"),
            text,
        });
    }
}

/// Fails if there are problems, and lists them.
pub(crate) fn assert_none(problems: &[String]) {
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}

/// Fails unless there is exactly one problem, whose text contains all `parts`.
pub(crate) fn assert_one(problems: &[String], parts: &[&str]) {
    assert_eq!(problems.len(), 1, "{problems:#?}");
    for part in parts {
        assert!(
            problems[0].contains(part),
            "no '{part}' in: {}",
            problems[0]
        );
    }
}
