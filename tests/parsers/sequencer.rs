//! The sequencer as a line, in a JSON envelope, and in the header of a stored value.

use fencepost_core::sequencer::{Envelope, Sequencer};

use crate::Parser;
use crate::input::{CHECKSUM, fill_in, find, texts};
use crate::memory::{limit, within};
use frame::{Damage, HEADER_BYTES_MAX, Header, encode_header};

#[allow(dead_code, unreachable_pub, reason = "only the parser is called")]
#[path = "../../src/guards/frame.rs"]
mod frame;

pub(crate) const LINE: Parser = Parser {
    name: "sequencer",
    check: check_line,
    samples: || {
        let longest = format!("{}:{}:1", "i".repeat(80), "%F0%9F%A6%80".repeat(160));
        texts(&[
            "prod:accounts/1:65537",
            "a%3Ab:100%25%20%E6%97%A5:9223372036854775807",
            &longest,
        ])
    },
};

pub(crate) const ENVELOPE: Parser = Parser {
    name: "envelope",
    check: check_envelope,
    samples: || {
        texts(&[
            r#"{"resourceId":"a/1","fencing":{"token":65537,"issuer":"prod","scope":"resource:a/1","issuedAt":"2026-01-31T12:00:00.123Z"}}"#,
            r#"{"job": [1.5, null], "resourceId": "\u65e5", "fencing": {"token": "9007199254740993", "scope": "table:a"}}"#,
        ])
    },
};

pub(crate) const STORED_VALUE: Parser = Parser {
    name: "stored value",
    check: check_stored_value,
    samples: || {
        texts(&[
            "fencepost-value 1 5 ######## prod:account/1:131 ########\nhello",
            "fencepost-value 1 0 ######## a%3Ab:%E6%97%A5:9223372036854775807 ########\n",
        ])
    },
};

fn check_line(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let parse = || text.parse::<Sequencer>().map_err(|error| error.to_string());
    let Ok(sequencer) = within(limit(3, text.as_bytes()), parse) else {
        return false;
    };
    assert_eq!(sequencer.to_string().parse(), Ok(sequencer));
    true
}

fn check_envelope(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let Ok(envelope) = within(limit(24, text.as_bytes()), || Envelope::from_json(&text)) else {
        return false;
    };
    assert_eq!(Envelope::from_json(&envelope.to_json()), Ok(envelope));
    true
}

fn check_stored_value(input: &[u8]) -> bool {
    let bytes = with_checksums(input);
    let Ok((sequencer, value)) = within(3 * HEADER_BYTES_MAX, || read_value(&bytes)) else {
        return false;
    };
    let encoded = [encode_header(&sequencer, value).as_bytes(), value].concat();
    assert_eq!(read_value(&encoded), Ok((sequencer, value)));
    true
}

/// Reads the value of any resource.
fn read_value(bytes: &[u8]) -> Result<(Sequencer, &[u8]), Damage> {
    let header = match Header::parse(bytes, &"account/1".parse().unwrap()) {
        Err(Damage::Resource { found }) => Header::parse(bytes, &found)?,
        parsed => parsed?,
    };
    let value = &bytes[header.bytes..];
    header.check_value(value)?;
    Ok((header.sequencer, value))
}

/// Fills in the checksum of the value, and then that of the header.
fn with_checksums(input: &[u8]) -> Vec<u8> {
    let mut bytes = input.to_vec();
    let end = find(input, b"\n").unwrap_or(0);
    if let Some(at) = find(&bytes[..end], CHECKSUM.as_bytes()) {
        fill_in(&mut bytes, at, crc32c::crc32c(&input[end + 1..]));
    }
    if let Some(at) = find(&bytes[..end], CHECKSUM.as_bytes()) {
        let checksum = crc32c::crc32c(&bytes[..at.saturating_sub(1)]);
        fill_in(&mut bytes, at, checksum);
    }
    bytes
}
