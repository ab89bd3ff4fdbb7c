//! Messages survive a round trip, and malformed ones are refused.

use openraft::EntryPayload;

use super::*;

fn request(entries: Vec<Entry>) -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest {
        vote: Vote::new_committed(3, 1),
        prev_log_id: Some(to_raft_log_id(LogId::new(2, 41))),
        leader_commit: Some(to_raft_log_id(LogId::new(2, 40))),
        entries,
    }
}

fn entry(term: u64, index: u64, payload: &'static [u8]) -> Entry {
    let payload = decode_payload(Bytes::from_static(payload)).unwrap();
    Entry::new(to_raft_log_id(LogId::new(term, index)), payload)
}

#[test]
fn golden_bytes_of_entries_in_a_message() {
    let sent = request(vec![entry(3, 42, &[1]), entry(3, 43, &[2, 0xaa])]);
    let message = encode_append_request(&sent);
    let expected = [
        &[0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 1, 1][..],
        &[0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 2, 2, 0xaa],
    ]
    .concat();
    assert_eq!(message.entries, expected);
    let received = decode_append_request(message).unwrap();
    assert_eq!(received.vote, sent.vote);
    assert_eq!(received.prev_log_id, sent.prev_log_id);
    assert_eq!(received.leader_commit, sent.leader_commit);
    assert_eq!(received.entries, sent.entries);
}

#[test]
fn a_log_begins_at_entry_0() {
    let mut sent = request(vec![entry(0, 0, &[1])]);
    sent.prev_log_id = None;
    let received = decode_append_request(encode_append_request(&sent)).unwrap();
    assert_eq!(received.entries[0].log_id.index, 0);
}

#[test]
fn a_payload_is_a_slice_of_its_message() {
    let message = encode_append_request(&request(vec![entry(3, 42, &[2, 0xaa, 0xbb])]));
    let run = message.entries.clone();
    let received = decode_append_request(message).unwrap();
    let EntryPayload::Normal(_) = &received.entries[0].payload else {
        panic!("the payload is a command");
    };
    let payload = encode_payload(&received.entries[0].payload);
    assert!(run.as_ptr_range().contains(&payload.as_ptr()));
}

#[test]
fn truncated_entries_are_refused() {
    let complete =
        encode_append_request(&request(vec![entry(3, 42, &[1]), entry(3, 43, &[2, 0xaa])]));
    // A cut between two entries leaves a valid message.
    for cut in (1..complete.entries.len()).filter(|cut| *cut != ENTRY_HEADER_BYTES + 1) {
        let mut truncated = complete.clone();
        truncated.entries = complete.entries.slice(..cut);
        assert!(decode_append_request(truncated).is_err(), "cut at {cut}");
    }
    let mut without_leader = complete.clone();
    without_leader.leader = None;
    assert!(decode_append_request(without_leader).is_err());
    let mut oversized = complete.clone();
    oversized.entries = Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff, 1]);
    assert!(decode_append_request(oversized).is_err());
    let mut index_overflow = complete;
    index_overflow.previous = Some(wire::LogId {
        term: 1,
        index: u64::MAX,
    });
    assert!(decode_append_request(index_overflow).is_err());
}

/// At index 7. A hint has terms and indexes.
fn conflict(hint: Option<&[(u64, u64)]>) -> AppendResult<TypeConfig> {
    let id = |&(term, index): &(u64, u64)| to_raft_log_id(LogId::new(term, index));
    Err(AppendError::Conflict {
        log_id: id(&(2, 7)),
        hint: hint.map(|entries| ConflictHint::new(entries.iter().map(id).collect())),
    })
}

#[test]
fn a_hint_that_is_no_log_before_the_conflict_is_refused() {
    for hint in [
        [(1, 3), (2, 7)],
        [(1, 3), (2, 3)],
        [(2, 3), (1, 4)],
        [(1, u64::MAX), (2, 6)],
    ] {
        let reply = encode_append_reply(conflict(Some(&hint)));
        assert!(decode_append_reply(reply).is_err(), "{hint:?}");
    }
}

#[test]
fn append_replies_round_trip() {
    let at = to_raft_log_id(LogId::new(2, 7));
    let higher = Vote::new(9, 3);
    let results: [AppendResult<TypeConfig>; 6] = [
        Ok(Some(at)),
        Ok(None),
        conflict(None),
        conflict(Some(&[])),
        conflict(Some(&[(1, 3), (2, 6)])),
        Err(AppendError::HigherVote(higher)),
    ];
    for result in results {
        assert_eq!(
            decode_append_reply(encode_append_reply(result.clone())),
            Ok(result)
        );
    }
    assert!(decode_append_reply(wire::AppendReply::default()).is_err());
}
