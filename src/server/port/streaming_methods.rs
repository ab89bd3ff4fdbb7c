//! Compares `Http2Settings::streaming_methods` with the protocol, at compile time.
//!
//! A method that is missing there would pass all short tests, and its streams would fail after the stall timeout.
//! prost cannot run at compile time, so this file reads the few fields that it needs itself.

// Field numbers in google/protobuf/descriptor.proto.
const SET_FILE: usize = 1;
const FILE_SERVICE: usize = 6;
const SERVICE_METHOD: usize = 2;
const METHOD_NAME: usize = 1;
const METHOD_CLIENT_STREAMING: usize = 5;

/// Whether `listed` has every method with a stream of requests. `descriptors` is an encoded `FileDescriptorSet`.
pub(crate) const fn lists_all_streaming_methods(listed: &[&str], descriptors: &[u8]) -> bool {
    lists_all_below(
        listed,
        descriptors,
        &[SET_FILE, FILE_SERVICE, SERVICE_METHOD],
    )
}

/// `path` has the numbers of the fields that lead from `message` to its methods.
const fn lists_all_below(listed: &[&str], mut message: &[u8], path: &[usize]) -> bool {
    let [number, path @ ..] = path else {
        let name = find_field(message, METHOD_NAME);
        return match (name, find_field(message, METHOD_CLIENT_STREAMING)) {
            (Some((name, _)), Some(([1], _))) => contains(listed, name),
            _ => true,
        };
    };
    while let Some((inner, rest)) = find_field(message, *number) {
        if !lists_all_below(listed, inner, path) {
            return false;
        }
        message = rest;
    }
    true
}

/// Returns the value of the first field with this number, and the fields after it.
const fn find_field(mut message: &[u8], number: usize) -> Option<(&[u8], &[u8])> {
    while !message.is_empty() {
        let (tag, after_tag) = varint(message);
        let (length, after_varint) = varint(after_tag);
        let (value, rest) = match tag & 7 {
            0 => after_tag.split_at(after_tag.len() - after_varint.len()),
            2 => after_varint.split_at(length),
            _ => panic!("these descriptors have only varints and fields with a length"),
        };
        if tag >> 3 == number {
            return Some((value, rest));
        }
        message = rest;
    }
    None
}

const fn varint(bytes: &[u8]) -> (usize, &[u8]) {
    let (first, rest) = bytes
        .split_first()
        .expect("generated descriptors are complete");
    let (high, rest) = if *first < 0x80 {
        (0, rest)
    } else {
        varint(rest)
    };
    ((high << 7) | (*first & 0x7f) as usize, rest)
}

const fn contains(names: &[&str], name: &[u8]) -> bool {
    matches!(names, [first, rest @ ..] if equals(first.as_bytes(), name) || contains(rest, name))
}

const fn equals(left: &[u8], right: &[u8]) -> bool {
    match (left, right) {
        ([a, left @ ..], [b, right @ ..]) => *a == *b && equals(left, right),
        _ => left.is_empty() && right.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_streams_of_requests_must_be_listed() {
        let reflection = tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET;
        assert!(lists_all_streaming_methods(
            &["Other", "ServerReflectionInfo"],
            reflection
        ));
        assert!(!lists_all_streaming_methods(
            &["ServerReflection"],
            reflection
        ));
        assert!(!lists_all_streaming_methods(
            &[],
            fencepost_proto::V1_DESCRIPTORS
        ));
        // It has a unary method and a stream of responses.
        let health = tonic_health::pb::FILE_DESCRIPTOR_SET;
        assert!(lists_all_streaming_methods(&[], health));
    }
}
