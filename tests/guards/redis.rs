//! Values and marks in Redis: keys of other types, times to live, and lost data.

use fencepost_guards::{
    GuardError, Refusal,
    fenced::{ApplyError, FencedResource},
    redis::{RedisError, RedisStore},
};
use fencepost_testing::{
    databases::{self, Durability, Redis},
    ports,
    waiting::{TIMEOUT, eventually},
};
use redis::{AsyncCommands as _, aio::MultiplexedConnection};

use crate::{
    fixtures::{Judged as _, Verdict, resource, rules, sequencer, sequencer_for, stale, token},
    stores::connect,
};

type Fenced = FencedResource<RedisStore<MultiplexedConnection>>;

const VALUE: &str = "account%2F1";
const MARK: &str = "{account%2F1}:fencing";

async fn fenced(connection: MultiplexedConnection) -> Fenced {
    let store = RedisStore::open(connection, "").await.unwrap();
    FencedResource::new(store, rules())
}

async fn put(fenced: &Fenced, value: &str, token: u64) -> Verdict {
    let (account, sequencer) = (resource("account/1"), sequencer(token));
    let applied = fenced.apply(&account, value.as_bytes(), &sequencer).await;
    applied.verdict()
}

/// A guard and a plain connection to an empty database.
async fn scene() -> (Fenced, MultiplexedConnection) {
    let url = databases::redis().fresh("redis").await;
    let fenced = fenced(connect(&url).await).await;
    (fenced, connect(&url).await)
}

#[tokio::test]
async fn the_values_time_to_live_stays_and_a_marks_is_taken_away() {
    let (fenced, mut redis) = scene().await;
    assert_eq!(put(&fenced, "five", 5).await, Ok(()));
    let () = redis.expire(VALUE, 1_000).await.unwrap();
    let () = redis.expire(MARK, 1_000).await.unwrap();
    assert_eq!(put(&fenced, "six", 6).await, Ok(()));
    let left: i64 = redis.ttl(VALUE).await.unwrap();
    assert!((900..=1_000).contains(&left), "{left}");
    assert_eq!(redis.ttl::<_, i64>(MARK).await.unwrap(), -1);
    // Also if only the mark is raised, and exists already.
    let () = redis.expire(MARK, 1_000).await.unwrap();
    let account = resource("account/1");
    let raised = fenced.raise(&account, &sequencer(6)).await.verdict();
    assert_eq!(raised, Ok(()));
    assert_eq!(redis.ttl::<_, i64>(MARK).await.unwrap(), -1);
    // Deleting a value does not delete its mark.
    let () = redis.del(VALUE).await.unwrap();
    let (value, mark) = fenced.store().read(&account).await.unwrap().unwrap();
    assert_eq!((value, mark.token), (None, token(6)));
    assert_eq!(put(&fenced, "late", 5).await, stale(5, 6));
}

#[tokio::test]
async fn keys_of_another_kind_are_errors_and_nothing_is_changed() {
    let (fenced, mut redis) = scene().await;
    let account = resource("account/1");
    let spoil = [
        ("LPUSH", vec![VALUE, "x"]),
        ("SET", vec![MARK, "x"]),
        ("HSET", vec![MARK, "token", "5"]),
        ("HSET", vec![MARK, "issuer", "bank"]),
        ("HSET", vec![MARK, "issuer", "bank", "token", "five"]),
        ("HSET", vec![MARK, "issuer", "bank", "token", "05"]),
        ("HSET", vec![MARK, "issuer", "bank", "token", "5e0"]),
        (
            "HSET",
            vec![MARK, "issuer", "bank", "token", "99999999999999999999"],
        ),
        (
            "HSET",
            vec![MARK, "issuer", "bank", "token", "9223372036854775808"],
        ),
    ];
    for (command, words) in spoil {
        let () = redis::cmd("FLUSHDB").query_async(&mut redis).await.unwrap();
        let () = redis::cmd(command)
            .arg(&words)
            .query_async(&mut redis)
            .await
            .unwrap();
        let before = dump(&mut redis).await;
        let failed = fenced
            .apply(&account, b"new", &sequencer(9))
            .await
            .unwrap_err();
        let damaged = matches!(
            failed,
            GuardError::Failed(ApplyError::Store(RedisError::Damaged(_)))
        );
        assert!(damaged, "{command} {words:?}: {failed}");
        assert!(failed.to_string().contains("account%2F1"), "{failed}");
        assert_eq!(dump(&mut redis).await, before, "{command} {words:?}");
        assert!(fenced.store().read(&account).await.is_err(), "{words:?}");
    }
}

/// All keys of the database, as Redis serializes them.
async fn dump(redis: &mut MultiplexedConnection) -> Vec<(String, Vec<u8>)> {
    let mut keys: Vec<String> = redis.keys("*").await.unwrap();
    keys.sort();
    let mut all = Vec::new();
    for key in keys {
        let bytes = redis::cmd("DUMP")
            .arg(&key)
            .query_async(redis)
            .await
            .unwrap();
        all.push((key, bytes));
    }
    all
}

#[tokio::test]
async fn a_server_that_lost_the_script_is_sent_it_again() {
    let server = Redis::start(Durability::None);
    let fenced = fenced(connect(&server.url()).await).await;
    assert_eq!(put(&fenced, "five", 5).await, Ok(()));
    let mut redis = connect(&server.url()).await;
    let () = redis::cmd("SCRIPT")
        .arg("FLUSH")
        .query_async(&mut redis)
        .await
        .unwrap();
    assert_eq!(put(&fenced, "late", 4).await, stale(4, 5));
}

#[tokio::test]
async fn a_server_that_evicts_marks_is_refused() {
    let settings = ["--maxmemory-policy", "allkeys-lru"];
    let server = Redis::start_with(Durability::None, &settings);
    let refused = RedisStore::open(connect(&server.url()).await, "")
        .await
        .unwrap_err();
    assert!(matches!(refused, RedisError::Unfit(_)), "{refused}");
    assert!(refused.to_string().contains("allkeys-lru"), "{refused}");
    assert!(RedisStore::unchecked(connect(&server.url()).await, "").is_ok());
}

#[tokio::test]
async fn a_server_without_memory_writes_both_or_neither() {
    let server = Redis::start(Durability::None);
    let fenced = fenced(connect(&server.url()).await).await;
    assert_eq!(put(&fenced, "five", 5).await, Ok(()));
    let mut redis = connect(&server.url()).await;
    let set = redis::cmd("CONFIG").arg(&["SET", "maxmemory", "1"]).clone();
    let () = set.query_async(&mut redis).await.unwrap();
    let account = resource("account/1");
    let failed = fenced
        .apply(&account, b"six", &sequencer(6))
        .await
        .unwrap_err();
    assert!(failed.to_string().contains("OOM"), "{failed}");
    let (value, mark) = fenced.store().read(&account).await.unwrap().unwrap();
    assert_eq!((value.unwrap(), mark.token), (b"five".to_vec(), token(5)));
}

#[tokio::test]
async fn both_keys_of_a_resource_are_in_one_slot_of_a_cluster() {
    let [port, bus] = [(); 2].map(|()| ports::free().to_string());
    let settings = [
        "--port",
        &port,
        "--cluster-port",
        &bus,
        "--cluster-enabled",
        "yes",
    ];
    let server = Redis::start_with(Durability::None, &settings);
    let mut redis = connect(&server.url()).await;
    let slots = redis::cmd("CLUSTER")
        .arg(&["ADDSLOTSRANGE", "0", "16383"])
        .clone();
    let () = slots.query_async(&mut redis).await.unwrap();
    eventually("the cluster is ready", TIMEOUT, async || {
        let info: String = redis::cmd("CLUSTER")
            .arg("INFO")
            .query_async(&mut redis)
            .await
            .unwrap();
        info.contains("cluster_state:ok").then_some(())
    })
    .await;
    let store = RedisStore::open(connect(&server.url()).await, "app:")
        .await
        .unwrap();
    let fenced = FencedResource::new(store, rules());
    // A cluster refuses a script with keys in two slots, even if a single node has all slots.
    for name in ["account/1", "a}b{c", "}{", "{}", "{a", "🦀", "x y"] {
        let sequencer = sequencer_for("bank", name, 5);
        let applied = fenced.apply(&sequencer.resource, b"x", &sequencer).await;
        assert_eq!(applied.verdict(), Ok(()), "{name}");
        let (value, _) = fenced
            .store()
            .read(&sequencer.resource)
            .await
            .unwrap()
            .unwrap();
        assert_eq!(value.unwrap(), b"x", "{name}");
    }
}

/// Presents increasing tokens until the server is killed and started again. Returns the accepted ones.
async fn killed_while_writing(server: &Redis, after: usize) -> Vec<u64> {
    let fenced = fenced(connect(&server.url()).await).await;
    let (sender, mut accepted) = tokio::sync::mpsc::unbounded_channel();
    let writer = tokio::spawn(async move {
        let account = resource("account/1");
        for value in 1.. {
            let sequencer = sequencer(value);
            let text = value.to_string();
            match fenced.apply(&account, text.as_bytes(), &sequencer).await {
                Ok(()) => {}
                Err(GuardError::Failed(ApplyError::Store(error))) => {
                    return assert!(error.may_retry(), "{error}");
                }
                Err(error) => panic!("{error}"),
            }
            sender.send(value).unwrap();
        }
    });
    let mut all = Vec::new();
    while all.len() < after {
        all.push(accepted.recv().await.unwrap());
    }
    server.crash();
    writer.await.unwrap();
    while let Some(value) = accepted.recv().await {
        all.push(value);
    }
    all
}

#[tokio::test]
async fn with_every_write_synced_a_killed_server_keeps_all_that_was_accepted() {
    for after in [1, 10, 40] {
        let server = Redis::start(Durability::PowerLoss);
        let accepted = killed_while_writing(&server, after).await;
        let fenced = fenced(connect(&server.url()).await).await;
        let read = fenced.store().read(&resource("account/1")).await.unwrap();
        let (value, mark) = read.unwrap();
        assert!(Some(&mark.token.get()) >= accepted.last(), "{mark:?}");
        assert_eq!(value.unwrap(), mark.token.to_string().into_bytes());
        let late = accepted.last().unwrap() - 1;
        if late > 0 {
            assert!(matches!(
                put(&fenced, "late", late).await,
                Err(Refusal::Stale { .. })
            ));
        }
    }
}

#[tokio::test]
async fn without_a_log_a_killed_server_loses_marks_and_admits_stale_tokens_as_the_page_says() {
    let server = Redis::start(Durability::None);
    let accepted = killed_while_writing(&server, 20).await;
    let fenced = fenced(connect(&server.url()).await).await;
    assert_eq!(fenced.mark(&resource("account/1")).await.unwrap(), None);
    let stale = accepted.last().unwrap() - 1;
    assert_eq!(put(&fenced, "late", stale).await, Ok(()));
}

#[tokio::test]
async fn a_failover_loses_what_the_replica_had_not_received_as_the_page_says() {
    let port = ports::free().to_string();
    let settings = ["--port", &port, "--repl-diskless-sync-delay", "0"];
    let primary = Redis::start_with(Durability::PowerLoss, &settings);
    let replica = Redis::start_with(Durability::None, &["--replicaof", "127.0.0.1", &port]);
    let mut bare = connect(&primary.url()).await;
    let fenced = fenced(bare.clone()).await;
    assert_eq!(put(&fenced, "five", 5).await, Ok(()));
    // Up to here, both servers have it.
    let received: u32 = redis::cmd("WAIT")
        .arg(&["1", "60000"])
        .query_async(&mut bare)
        .await
        .unwrap();
    assert_eq!(received, 1);
    // The two are cut off from each other, and the replica is promoted, as Sentinel would do. The old primary
    // does not know, and acknowledges writes.
    let mut promoted = connect(&replica.url()).await;
    let () = redis::cmd("REPLICAOF")
        .arg(&["NO", "ONE"])
        .query_async(&mut promoted)
        .await
        .unwrap();
    assert_eq!(put(&fenced, "six", 6).await, Ok(()));
    let received: u32 = redis::cmd("WAIT")
        .arg(&["1", "50"])
        .query_async(&mut bare)
        .await
        .unwrap();
    assert_eq!(received, 0, "WAIT tells it, and undoes nothing");
    drop(primary);
    let fenced = self::fenced(promoted).await;
    let mark = fenced.mark(&resource("account/1")).await.unwrap().unwrap();
    assert_eq!(
        mark.token,
        token(5),
        "the mark is lower than what was acknowledged"
    );
    assert_eq!(put(&fenced, "late", 5).await, Ok(()));
}
