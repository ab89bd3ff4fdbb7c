//! Generates the protocol code from `proto/` with protox and compares it with the checked-in files.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use prost::Message;

/// If set, the test rewrites the checked-in files.
const REGENERATE: &str = "FENCEPOST_REGENERATE";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Generates the code and the descriptors of one package into `out`.
fn generate(package: &str, files: &[String], codec: &str, out: &Path) {
    let proto = root().join("proto");
    let set = protox::compile(files, [&proto]).expect("the protos compile");
    fs::write(
        out.join(format!("{package}.binpb")),
        without_source_info(&set),
    )
    .expect("the output directory is writable");
    tonic_prost_build::configure()
        .bytes(".")
        // prost does not derive them for a list of messages, but `AppendReply` was released with them.
        .message_attribute("AppendReply", "#[derive(Eq, Hash)]")
        .message_attribute("ConflictHint", "#[derive(Eq, Hash)]")
        .codec_path(codec)
        .out_dir(out)
        .compile_fds(set)
        .expect("the descriptors generate");
}

/// Removes the comments, which reflection does not need and which double the size of the descriptors.
fn without_source_info(set: &prost_types::FileDescriptorSet) -> Vec<u8> {
    let mut set = set.clone();
    for file in &mut set.file {
        file.source_code_info = None;
    }
    set.encode_to_vec()
}

fn contents(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("the directory exists") {
        let path = entry.expect("the directory is readable").path();
        let name = path
            .file_name()
            .expect("entries have names")
            .to_string_lossy()
            .into_owned();
        files.insert(name, fs::read(&path).expect("the file is readable"));
    }
    files
}

#[test]
fn generated_code_matches_the_protocol_files() {
    for (package, files, codec, home) in [
        (
            "fencepost.v1",
            &["issuer", "cluster", "guard", "locks"][..],
            "crate::codec::SmallBuffers",
            "src/proto/generated",
        ),
        (
            "fencepost.peer.v1",
            &["raft"],
            "tonic_prost::ProstCodec",
            "src/server/generated",
        ),
    ] {
        let directory = package.replace('.', "/");
        let files: Vec<_> = files
            .iter()
            .map(|file| format!("{directory}/{file}.proto"))
            .collect();
        let out = tempfile::tempdir().expect("a temporary directory");
        generate(package, &files, codec, out.path());
        let fresh = contents(out.path());
        let checked_in = root().join(home);
        if std::env::var_os(REGENERATE).is_some() {
            for (name, bytes) in &fresh {
                fs::write(checked_in.join(name), bytes).expect("the source tree is writable");
            }
        }
        assert!(
            contents(&checked_in) == fresh,
            "{home} is stale; run .ci/fix"
        );
    }
}
