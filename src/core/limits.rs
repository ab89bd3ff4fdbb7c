//! Every limit of the core types and the state machine, with the reason for its number.
//!
//! These are constants and not settings: all replicas must refuse the same command at the same log position.
//! The unit comes last in a name. Compile-time assertions at the end relate the numbers to each other.

/// The highest token value. A token must fit a SQL `BIGINT`, which is signed.
pub const TOKEN_VALUE_MAX: u64 = i64::MAX as u64;

/// The highest token written as a JSON number. Above 2^53 a float cannot represent every integer, so higher
/// tokens are written as strings.
pub const TOKEN_JSON_NUMBER_MAX: u64 = 1 << 53;

/// Each Raft term adds `2^16` to the value of a token.
pub const TOKEN_TERM_SHIFT: u32 = 16;

/// The highest Raft term in which tokens can be issued, with any floor and index.
pub const TERM_MAX: u64 = (TOKEN_VALUE_MAX / 4) >> TOKEN_TERM_SHIFT;

/// The highest number of terms by which a message of another node may exceed a node's own term. Each election
/// adds one, so a greater jump is an error. It would also use up 19 hours of tokens at once.
pub const TERM_JUMP_MAX: u64 = 1 << 20;

/// The highest floor: half of the token space, so `floor + term * 2^16 + index` stays far below
/// [`TOKEN_VALUE_MAX`]. Each new leader raises the floor to the current time in microseconds, which reaches
/// this limit in the year 148,000.
pub const FLOOR_MAX: u64 = TOKEN_VALUE_MAX / 2;

/// The longest resource name, in Unicode scalar values.
pub const RESOURCE_NAME_CHARS_MAX: usize = 160;

/// The longest holder name, in Unicode scalar values.
pub const HOLDER_CHARS_MAX: usize = 80;

/// The longest name of a caller in an access file, in Unicode scalar values. Holder names begin with it.
pub const CALLER_CHARS_MAX: usize = 24;

/// The longest issuer name, in Unicode scalar values.
pub const ISSUER_NAME_CHARS_MAX: usize = 80;

/// The longest reason for a revocation, in Unicode scalar values.
pub const REASON_CHARS_MAX: usize = 200;

/// The longest token scope in a JSON envelope, in Unicode scalar values: a prefix and a resource name.
pub const SCOPE_CHARS_MAX: usize = RESOURCE_NAME_CHARS_MAX + 40;

/// The longest `issuedAt` in a JSON envelope, in characters. An RFC 3339 timestamp is shorter.
pub const ISSUED_AT_CHARS_MAX: usize = 64;

/// The longest UTF-8 encoding of one Unicode scalar value, in bytes.
pub const CHAR_BYTES_MAX: usize = 4;

/// The shortest TTL. With a shorter one, a renewal and its commit would not fit into a third of it.
pub const TTL_MS_MIN: u64 = 100;

/// The longest TTL, one day. A crashed holder blocks its resource for this long.
pub const TTL_MS_MAX: u64 = 24 * 60 * 60 * 1_000;

/// The default TTL. It outlasts an election and the usual pauses of a process.
pub const TTL_MS_DEFAULT: u64 = 30_000;

/// The longest request id, in bytes. The client library sends 16 random bytes.
pub const REQUEST_ID_BYTES_MAX: usize = 64;

/// How many settled request ids the cluster remembers: about 13 seconds at the highest throughput measured,
/// and about 13 MiB of state.
pub const REQUEST_IDS_SETTLED_MAX: u32 = 1 << 17;

/// The maximum number of live grants in a cluster. It bounds the state, and a snapshot of this size still
/// transfers in seconds.
pub const LIVE_GRANTS_MAX: usize = 1_000_000;

/// The memory charged for a live grant in addition to its two names, as measured: entries in the state's maps
/// and on the lease clock. A waiter is charged the same, so that granting it never exceeds the limit.
pub const GRANT_BYTES: u64 = 480;

/// The memory charged for the reason and the operator of a pending revocation, in addition to their texts.
pub const REVOCATION_BYTES: u64 = 128;
/// The maximum memory charged for live grants and waiters, 512 MiB: all 1,000,000 grants with names of 56
/// bytes, or 370,000 with the longest names.
pub const GRANTS_BYTES_MAX: u64 = 512 * MIB;

/// The maximum number of grants and waiters of one holder: a tenth of all grants, so that a holder in a loop
/// leaves room for others. Waiters count so that granting them never exceeds the limit.
pub const GRANTS_PER_HOLDER_MAX: u32 = 100_000;

/// The maximum number of waiters in a cluster, about 25 MiB of state. A waiter costs more than a lease,
/// because a node reports its open call to the leader twice a second.
pub const WAITERS_MAX: u32 = 65_536;

/// The maximum number of waiters for one resource, and of resources for which one holder may wait: an eighth
/// of all waiters. In a longer queue the last waiter would usually wait for hours.
pub const WAITERS_PER_RESOURCE_MAX: u32 = 8_192;

/// The maximum number of marks in the cluster's guard register, the same as of live grants. Marks are never
/// forgotten. Resources with a new name for each use need a guard next to their data instead.
pub const MARKS_MAX: u64 = LIVE_GRANTS_MAX as u64;

/// The memory charged for a mark in addition to the name of its resource, in bytes, as measured.
pub const MARK_BYTES: u64 = 80;

/// The maximum memory charged for marks, 160 MiB: all 1,000,000 marks with names of 87 bytes, or 230,000 with
/// the longest names. Marks have a separate limit because they are permanent and would crowd out grants.
pub const MARKS_BYTES_MAX: u64 = 160 * MIB;

/// The maximum memory of the replicated state: grants, waiters, marks, and 32 MiB for request ids and node
/// ids.
pub const STATE_BYTES_MAX: u64 = GRANTS_BYTES_MAX + MARKS_BYTES_MAX + 32 * MIB;

/// The largest snapshot. A record is always smaller than the memory charged for its content.
pub const SNAPSHOT_BYTES_MAX: u64 = STATE_BYTES_MAX;

/// The memory that all clients together can occupy in a node, with the default connection limit. The server's
/// HTTP/2 settings enforce it.
pub const CLIENTS_BYTES_MAX: u64 = 768 * MIB;

/// The memory that connections to the peer port can occupy in a node. The server's peer limits enforce it.
pub const PEERS_BYTES_MAX: u64 = 288 * MIB;

/// The memory of a node in addition to the state and its snapshots, with default settings and all connections
/// in use: 224 MiB for caches, event history, watches and allocator overhead, plus clients and peers.
pub const NODE_BYTES_MAX: u64 = 224 * MIB + CLIENTS_BYTES_MAX + PEERS_BYTES_MAX;

/// The peak memory of a node, 4 GiB: `MemoryMax` in `deploy/fencepost@.service`. The peak occurs while a node
/// installs the leader's snapshot and writes its own at the same time.
pub const MEMORY_BYTES_MAX: u64 = 4 * 1_024 * MIB;

const MIB: u64 = 1 << 20;

/// The longest wait for a resource, one day. Zero means not to wait.
pub const WAIT_MS_MAX: u64 = 24 * 60 * 60 * 1_000;

/// The first lease of a grant from the queue, if the TTL is not shorter. If the waiter has crashed, the
/// resource stays blocked for this long. A live client renews immediately and has time for several attempts.
pub const UNCLAIMED_LEASE_MS: u64 = 2_000;

/// The longest encoded command, in bytes. The log stores entries in records of 4 KiB, and a command must fit
/// into one. Checked before the command is proposed.
pub const COMMAND_BYTES_MAX: usize = 4_000;

/// The part of a command outside its list or its names, in bytes: format, tag, timestamp, count and fixed
/// fields.
pub const COMMAND_HEAD_BYTES_MAX: usize = 128;

/// The maximum number of renewals in one entry, if all keep their TTL.
pub const RENEWALS_PER_COMMAND_MAX: usize = 400;

/// An encoded renewal that keeps its TTL, in bytes.
pub const RENEWAL_BYTES_MIN: usize = 9;

/// An encoded renewal that changes its TTL, in bytes.
pub const RENEWAL_BYTES_MAX: usize = 12;

/// The maximum number of leases that one entry expires.
pub const EXPIRIES_PER_COMMAND_MAX: usize = 200;

/// One encoded expiry, in bytes: a token and its number of renewals.
pub const EXPIRY_BYTES: usize = 16;

/// The maximum number of waiting calls at one node: twice the number of waiters, because a client may
/// reconnect while its first call is still open.
pub const WAITING_CALLS_MAX: usize = 131_072;

/// What a node reports to the leader for each waiting call, in bytes: the key of a request id and an attempt.
pub const ATTACHED_BYTES: usize = 16 + 4;

/// The maximum number of withdrawals in one entry.
pub const WITHDRAWALS_PER_COMMAND_MAX: usize = 180;

/// One encoded withdrawal, in bytes: a 128-bit request key and a 32-bit varint.
pub const WITHDRAWAL_BYTES_MAX: usize = 16 + 5;

/// The same with the shortest varint.
pub const WITHDRAWAL_BYTES_MIN: usize = 16 + 1;

/// The maximum number of grants on one page of a listing: about 1 MiB with the longest names.
pub const LIST_PAGE_MAX: usize = 1_000;

/// The default number of grants on one page.
pub const LIST_PAGE_DEFAULT: usize = 100;

/// The shortest interval between progress messages of an idle watch.
pub const WATCH_PROGRESS_MS_MIN: u64 = 100;

/// The longest interval. A client still notices a dead connection within a minute.
pub const WATCH_PROGRESS_MS_MAX: u64 = 60_000;

/// The default interval.
pub const WATCH_PROGRESS_MS_DEFAULT: u64 = 5_000;

/// The maximum number of node ids ever used. Operators add nodes by hand, so only a runaway script reaches
/// it.
pub const NODE_IDS_MAX: usize = 100_000;

/// The maximum number of members, learners included: five voters, and room for their replacements.
pub const MEMBERS_MAX: usize = 32;

/// The longest node address, `host:port`, in bytes. The longest DNS name has 253.
pub const NODE_ADDRESS_BYTES_MAX: usize = 300;

/// Nodes extend each lease by this many thousandths of the TTL. Clocks whose rates differ by 0.1 % in each
/// direction then cannot end a lease before the holder's own deadline.
pub const LEASE_MARGIN_PER_MILLE: u64 = 2;

/// The largest configuration file. One with all settings and their explanations has a few KiB.
pub const CONFIG_FILE_BYTES_MAX: u64 = MIB / 4;

/// The largest access file: about 7,000 callers with a token and two resources each. A running node parses it
/// every few seconds, which takes many times its size in memory.
pub const ACCESS_FILE_BYTES_MAX: u64 = MIB;

/// The largest file with certificates or a key: ten times the size of a list of all public authorities.
pub const PEM_FILE_BYTES_MAX: u64 = 4 * MIB;

/// The largest file with an access token, or with a small record such as `IDENTITY`, `COMMIT-TIMES` or
/// `dev.json`. The longest of them, `IDENTITY` with the most founders and the longest addresses, has 12 KiB.
pub const SMALL_FILE_BYTES_MAX: u64 = MIB / 16;

const _: () = {
    assert!(((MEMBERS_MAX * (NODE_ADDRESS_BYTES_MAX + 64)) as u64) < SMALL_FILE_BYTES_MAX / 2);
    assert!(TTL_MS_MIN <= TTL_MS_DEFAULT && TTL_MS_DEFAULT <= TTL_MS_MAX);
    // The state stores a TTL as 32 bits, and a renewal encodes it as a varint of at most four bytes.
    assert!(TTL_MS_MAX < 1 << 28);
    assert!(RENEWAL_BYTES_MAX == 8 + 4);
    assert!(
        RENEWALS_PER_COMMAND_MAX * RENEWAL_BYTES_MIN + COMMAND_HEAD_BYTES_MAX <= COMMAND_BYTES_MAX
    );
    assert!(EXPIRIES_PER_COMMAND_MAX * EXPIRY_BYTES + COMMAND_HEAD_BYTES_MAX <= COMMAND_BYTES_MAX);
    assert!(
        WITHDRAWALS_PER_COMMAND_MAX * WITHDRAWAL_BYTES_MAX + COMMAND_HEAD_BYTES_MAX
            <= COMMAND_BYTES_MAX
    );
    assert!(WAITERS_PER_RESOURCE_MAX <= WAITERS_MAX);
    assert!(CALLER_CHARS_MAX < HOLDER_CHARS_MAX / 2);
    assert!((GRANTS_PER_HOLDER_MAX as usize) < LIVE_GRANTS_MAX);
    // With short names the number is the limit, with the longest names the bytes are.
    assert!(LIVE_GRANTS_MAX as u64 * (GRANT_BYTES + 48) < GRANTS_BYTES_MAX);
    assert!(MARKS_MAX * (MARK_BYTES + 80) < MARKS_BYTES_MAX);
    // The old and the new state, and two snapshots: the received one and the node's own.
    assert!(2 * STATE_BYTES_MAX + 2 * SNAPSHOT_BYTES_MAX + NODE_BYTES_MAX <= MEMORY_BYTES_MAX);
    // The state stores a wait as 32 bits.
    assert!(WAIT_MS_MAX < 1 << 32);
    assert!(TTL_MS_MIN <= UNCLAIMED_LEASE_MS && UNCLAIMED_LEASE_MS <= TTL_MS_MAX);
    // The longest acquire and the longest revoke fit into a command.
    assert!(
        (RESOURCE_NAME_CHARS_MAX + HOLDER_CHARS_MAX) * CHAR_BYTES_MAX + COMMAND_HEAD_BYTES_MAX
            <= COMMAND_BYTES_MAX
    );
    assert!(
        (RESOURCE_NAME_CHARS_MAX + REASON_CHARS_MAX + CALLER_CHARS_MAX) * CHAR_BYTES_MAX
            + COMMAND_HEAD_BYTES_MAX
            <= COMMAND_BYTES_MAX
    );
    // The encoding stores the length of a name in 16 bits.
    assert!(RESOURCE_NAME_CHARS_MAX * CHAR_BYTES_MAX <= u16::MAX as usize);
    assert!(LIST_PAGE_DEFAULT <= LIST_PAGE_MAX);
    assert!(WATCH_PROGRESS_MS_MIN <= WATCH_PROGRESS_MS_DEFAULT);
    assert!(WATCH_PROGRESS_MS_DEFAULT <= WATCH_PROGRESS_MS_MAX);
    assert!(FLOOR_MAX < TOKEN_VALUE_MAX);
};
