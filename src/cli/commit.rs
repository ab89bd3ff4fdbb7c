//! Finds the commit of the source tree, for the build script.
//!
//! It reads the files of git itself. `cargo install --git` works on machines without the program, and the
//! program would also find an unrelated repository that contains a copy of this package.

use std::{
    fs,
    path::{Path, PathBuf},
};

const SHORT_DIGITS: usize = 7;

/// Returns the abbreviated commit of the package in `root`, and adds the paths that change with it to `inputs`.
/// All of them exist, because Cargo takes a missing one for changed in every build.
pub(crate) fn find(root: &Path, inputs: &mut Vec<PathBuf>) -> Option<String> {
    let hash = match read(&root.join(".cargo_vcs_info.json"), inputs) {
        Some(json) => json.split_once("\"sha1\"")?.1.split('"').nth(1)?.to_owned(),
        None => checked_out(root, inputs)?,
    };
    let is_hash = hash.len() >= 40 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hash.then(|| hash[..SHORT_DIGITS].to_owned())
}

fn checked_out(root: &Path, inputs: &mut Vec<PathBuf>) -> Option<String> {
    let mut git = root.join(".git");
    // In a worktree or submodule, `.git` is a file that names the directory.
    if let Some(link) = read(&git, inputs) {
        git = root.join(link.strip_prefix("gitdir: ")?);
    }
    let head = read(&git.join("HEAD"), inputs)?;
    let Some(branch) = head.strip_prefix("ref: ") else {
        return Some(head);
    };
    if let Some(common) = read(&git.join("commondir"), inputs) {
        git.push(common);
    }
    let branch_file = git.join(branch);
    if let Some(hash) = read(&branch_file, inputs) {
        return Some(hash);
    }
    // The next commit creates the file, which changes the directory above it.
    let directory = branch_file.ancestors().find(|path| path.is_dir());
    inputs.extend(directory.map(Path::to_owned));
    let packed = read(&git.join("packed-refs"), inputs)?;
    let mut branches = packed.lines().filter_map(|line| line.split_once(' '));
    branches.find_map(|(hash, name)| (name == branch).then(|| hash.to_owned()))
}

fn read(path: &Path, inputs: &mut Vec<PathBuf>) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    inputs.push(path.to_owned());
    Some(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HASH: &str = "0123456789abcdef0123456789abcdef01234567";
    const OTHER: &str = "ffffffffffffffffffffffffffffffffffffffff";
    const ON_MAIN: &str = "ref: refs/heads/main";

    /// Returns the commit and the inputs of a package with these files.
    fn find_in(files: &[(&str, &str)]) -> (Option<String>, Vec<PathBuf>) {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().join("package");
        fs::create_dir(&root).unwrap();
        for (name, text) in files {
            let path = root.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }
        let mut inputs = Vec::new();
        let commit = find(&root, &mut inputs);
        assert!(inputs.iter().all(|path| path.exists()), "{inputs:?}");
        let relative = inputs.iter().map(|path| path.strip_prefix(&root).unwrap());
        (commit, relative.map(Path::to_owned).collect())
    }

    fn assert_found(files: &[(&str, &str)], input: &str) {
        let (commit, inputs) = find_in(files);
        assert_eq!(commit.as_deref(), Some("0123456"));
        assert!(inputs.contains(&input.into()), "{inputs:?}");
    }

    #[test]
    fn a_checkout_has_the_commit_of_its_head() {
        assert_found(&[(".git/HEAD", HASH)], ".git/HEAD");
        let branch = ".git/refs/heads/main";
        assert_found(&[(".git/HEAD", ON_MAIN), (branch, HASH)], branch);
    }

    #[test]
    fn a_packed_branch_is_found_and_its_next_commit_noticed() {
        let packed = format!("{OTHER} refs/heads/main-2\n{HASH} refs/heads/main");
        let files = [
            (".git/HEAD", ON_MAIN),
            (".git/packed-refs", &packed),
            (".git/refs/heads/other", OTHER),
        ];
        assert_found(&files, ".git/refs/heads");
    }

    #[test]
    fn a_worktree_has_its_own_head() {
        let files = [
            (".git", "gitdir: ../git/worktrees/a"),
            ("../git/HEAD", OTHER),
            ("../git/worktrees/a/HEAD", ON_MAIN),
            ("../git/worktrees/a/commondir", "../.."),
            ("../git/refs/heads/main", HASH),
        ];
        assert_found(&files, "../git/worktrees/a/HEAD");
    }

    #[test]
    fn a_package_keeps_its_commit_in_the_repository_of_a_distribution() {
        let json = format!("{{\n  \"git\": {{\n    \"sha1\": \"{HASH}\"\n  }}\n}}");
        let info = ".cargo_vcs_info.json";
        assert_found(&[(info, &json), (".git/HEAD", OTHER)], info);
    }

    #[test]
    fn an_enclosing_empty_or_damaged_repository_gives_no_commit() {
        for file in [
            ("../.git/HEAD", HASH),
            (".git/HEAD", ON_MAIN),
            (".git/HEAD", "abc"),
        ] {
            assert_eq!(find_in(&[file]).0, None, "{file:?}");
        }
    }
}
