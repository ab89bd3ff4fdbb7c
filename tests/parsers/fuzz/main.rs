//! Runs the properties of `tests/parsers` under libFuzzer. The first byte of an input selects a parser of the target.
//!
//! `FENCEPOST_FUZZ_TARGET` names the target. If `FENCEPOST_FUZZ_CORPUS` names a directory, the valid samples are
//! written there before libFuzzer reads it.
#![no_main]

use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs};

use fencepost_parsers::{Parser, TARGETS, target};

static PARSERS: LazyLock<&[Parser]> = LazyLock::new(|| {
    let name = env::var("FENCEPOST_FUZZ_TARGET").unwrap_or_default();
    let names = TARGETS.map(|(name, _)| name);
    target(&name).unwrap_or_else(|| {
        panic!("FENCEPOST_FUZZ_TARGET is {name:?}, and must be one of {names:?}")
    })
});

fn write_samples(corpus: &Path) {
    for (selector, parser) in (0..).zip(*PARSERS) {
        for (number, sample) in (parser.samples)().into_iter().enumerate() {
            let path = corpus.join(format!("sample-{selector}-{number}"));
            fs::write(path, [vec![selector], sample].concat())
                .expect("the corpus must be a writable directory");
        }
    }
}

libfuzzer_sys::fuzz_target!(
    init: if let Some(corpus) = env::var_os("FENCEPOST_FUZZ_CORPUS") {
        write_samples(Path::new(&corpus));
    },
    |input: &[u8]| {
        if let Some((selector, input)) = input.split_first()
            && let Some(parser) = PARSERS.get(usize::from(*selector))
        {
            (parser.check)(input);
        }
    }
);
