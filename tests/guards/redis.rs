//! Values and marks in Redis: keys of other types, times to live, and lost data.

use fencepost_guards::{
    Verdict,
    fenced::{ApplyError, FencedResource},
    redis::{RedisError, RedisStore},
};
use fencepost_testing::databases;
use redis::{AsyncCommands as _, aio::MultiplexedConnection};

use crate::{
    fixtures::{resource, rules, sequencer, sequencer_for, token},
    redis_servers::{RedisServer, free_port},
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
    applied.unwrap()
}

fn stale(presented: u64, required: u64) -> Verdict {
    Verdict::Stale {
        presented: token(presented),
        required: token(required),
    }
}

/// A guard and a plain connection to an empty database; `None` without Redis.
async fn scene() -> Option<(Fenced, MultiplexedConnection)> {
    let url = databases::redis()?.fresh("redis").await;
    let fenced = fenced(connect(&url).await).await;
    Some((fenced, connect(&url).await))
}

#[tokio::test]
async fn the_values_time_to_live_stays_and_a_marks_is_taken_away() {
    let Some((fenced, mut redis)) = scene().await else {
        return;
    };
    assert_eq!(put(&fenced, "five", 5).await, Verdict::Admitted);
    let () = redis.expire(VALUE, 1_000).await.unwrap();
    let () = redis.expire(MARK, 1_000).await.unwrap();
    assert_eq!(put(&fenced, "six", 6).await, Verdict::Admitted);
    let left: i64 = redis.ttl(VALUE).await.unwrap();
    assert!((900..=1_000).contains(&left), "{left}");
    assert_eq!(redis.ttl::<_, i64>(MARK).await.unwrap(), -1);
    // Also if only the mark is raised, and exists already.
    let () = redis.expire(MARK, 1_000).await.unwrap();
    let account = resource("account/1");
    let raised = fenced.raise(&account, &sequencer(6)).await.unwrap();
    assert_eq!(raised, Verdict::Admitted);
    assert_eq!(redis.ttl::<_, i64>(MARK).await.unwrap(), -1);
    // Deleting a value does not delete its mark.
    let () = redis.del(VALUE).await.unwrap();
    let (value, mark) = fenced.store().read(&account).await.unwrap().unwrap();
    assert_eq!((value, mark.token), (None, token(6)));
    assert_eq!(put(&fenced, "late", 5).await, stale(5, 6));
}

#[tokio::test]
async fn keys_of_another_kind_are_errors_and_nothing_is_changed() {
    let Some((fenced, mut redis)) = scene().await else {
        return;
    };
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
        let damaged = matches!(failed, ApplyError::Store(RedisError::Damaged(_)));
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
    let Some(server) = RedisServer::start(&["--port", "0"]) else {
        return;
    };
    let fenced = fenced(server.connect().await).await;
    assert_eq!(put(&fenced, "five", 5).await, Verdict::Admitted);
    let mut redis = server.connect().await;
    let () = redis::cmd("SCRIPT")
        .arg("FLUSH")
        .query_async(&mut redis)
        .await
        .unwrap();
    assert_eq!(put(&fenced, "late", 4).await, stale(4, 5));
}

#[tokio::test]
async fn a_server_that_evicts_marks_is_refused() {
    let settings = ["--port", "0", "--maxmemory-policy", "allkeys-lru"];
    let Some(server) = RedisServer::start(&settings) else {
        return;
    };
    let refused = RedisStore::open(server.connect().await, "")
        .await
        .unwrap_err();
    assert!(matches!(refused, RedisError::Unfit(_)), "{refused}");
    assert!(refused.to_string().contains("allkeys-lru"), "{refused}");
    assert!(RedisStore::unchecked(server.connect().await, "").is_ok());
}

#[tokio::test]
async fn a_server_without_memory_writes_both_or_neither() {
    let Some(server) = RedisServer::start(&["--port", "0"]) else {
        return;
    };
    let fenced = fenced(server.connect().await).await;
    assert_eq!(put(&fenced, "five", 5).await, Verdict::Admitted);
    let mut redis = server.connect().await;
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
    let port = free_port().to_string();
    let settings = ["--port", &port, "--cluster-enabled", "yes"];
    let Some(server) = RedisServer::start(&settings) else {
        return;
    };
    let mut redis = server.connect().await;
    let slots = redis::cmd("CLUSTER")
        .arg(&["ADDSLOTSRANGE", "0", "16383"])
        .clone();
    let () = slots.query_async(&mut redis).await.unwrap();
    let ready = async {
        loop {
            let info: String = redis::cmd("CLUSTER")
                .arg("INFO")
                .query_async(&mut redis)
                .await
                .unwrap();
            if info.contains("cluster_state:ok") {
                break;
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), ready)
        .await
        .unwrap();
    let store = RedisStore::open(server.connect().await, "app:")
        .await
        .unwrap();
    let fenced = FencedResource::new(store, rules());
    // A cluster refuses a script with keys in two slots, even if a single node has all slots.
    for name in ["account/1", "a}b{c", "}{", "{}", "{a", "🦀", "x y"] {
        let sequencer = sequencer_for("bank", name, 5);
        let applied = fenced.apply(&sequencer.resource, b"x", &sequencer).await;
        assert_eq!(applied.unwrap(), Verdict::Admitted, "{name}");
        let (value, _) = fenced
            .store()
            .read(&sequencer.resource)
            .await
            .unwrap()
            .unwrap();
        assert_eq!(value.unwrap(), b"x", "{name}");
    }
}

/// Presents increasing tokens until the server is killed, and returns the accepted ones.
async fn killed_while_writing(server: &mut RedisServer, after: usize) -> Vec<u64> {
    let fenced = fenced(server.connect().await).await;
    let (sender, mut accepted) = tokio::sync::mpsc::unbounded_channel();
    let writer = tokio::spawn(async move {
        let account = resource("account/1");
        for value in 1.. {
            let sequencer = sequencer(value);
            let text = value.to_string();
            match fenced.apply(&account, text.as_bytes(), &sequencer).await {
                Ok(applied) => assert_eq!(applied, Verdict::Admitted),
                Err(ApplyError::Store(error)) => return assert!(error.may_retry(), "{error}"),
                Err(error) => panic!("{error}"),
            }
            sender.send(value).unwrap();
        }
    });
    let mut all = Vec::new();
    while all.len() < after {
        all.push(accepted.recv().await.unwrap());
    }
    server.kill();
    writer.await.unwrap();
    while let Some(value) = accepted.recv().await {
        all.push(value);
    }
    all
}

#[tokio::test]
async fn with_every_write_synced_a_killed_server_keeps_all_that_was_accepted() {
    let settings = [
        "--port",
        "0",
        "--appendonly",
        "yes",
        "--appendfsync",
        "always",
    ];
    for after in [1, 10, 40] {
        let Some(mut server) = RedisServer::start(&settings) else {
            return;
        };
        let accepted = killed_while_writing(&mut server, after).await;
        server.start_again();
        let fenced = fenced(server.connect().await).await;
        let read = fenced.store().read(&resource("account/1")).await.unwrap();
        let (value, mark) = read.unwrap();
        assert!(Some(&mark.token.get()) >= accepted.last(), "{mark:?}");
        assert_eq!(value.unwrap(), mark.token.to_string().into_bytes());
        let late = accepted.last().unwrap() - 1;
        if late > 0 {
            assert!(matches!(
                put(&fenced, "late", late).await,
                Verdict::Stale { .. }
            ));
        }
    }
}

#[tokio::test]
async fn without_a_log_a_killed_server_loses_marks_and_admits_stale_tokens_as_the_page_says() {
    let Some(mut server) = RedisServer::start(&["--port", "0", "--appendonly", "no"]) else {
        return;
    };
    let accepted = killed_while_writing(&mut server, 20).await;
    server.start_again();
    let fenced = fenced(server.connect().await).await;
    assert_eq!(fenced.mark(&resource("account/1")).await.unwrap(), None);
    let stale = accepted.last().unwrap() - 1;
    assert_eq!(put(&fenced, "late", stale).await, Verdict::Admitted);
}

#[tokio::test]
async fn a_failover_loses_what_the_replica_had_not_received_as_the_page_says() {
    let port = free_port().to_string();
    let always = [
        "--port",
        &port,
        "--appendonly",
        "yes",
        "--appendfsync",
        "always",
    ];
    let Some(mut primary) = RedisServer::start(&always) else {
        return;
    };
    let replicaof = format!("127.0.0.1 {port}");
    let replica = RedisServer::start(&["--port", "0", "--replicaof", &replicaof]).unwrap();
    let mut bare = primary.connect().await;
    let fenced = fenced(bare.clone()).await;
    assert_eq!(put(&fenced, "five", 5).await, Verdict::Admitted);
    // Up to here, both servers have it.
    let received: u32 = redis::cmd("WAIT")
        .arg(&["1", "60000"])
        .query_async(&mut bare)
        .await
        .unwrap();
    assert_eq!(received, 1);
    // The two are cut off from each other, and the replica is promoted, as Sentinel would do. The old primary
    // does not know, and acknowledges writes.
    let mut promoted = replica.connect().await;
    let () = redis::cmd("REPLICAOF")
        .arg(&["NO", "ONE"])
        .query_async(&mut promoted)
        .await
        .unwrap();
    assert_eq!(put(&fenced, "six", 6).await, Verdict::Admitted);
    let received: u32 = redis::cmd("WAIT")
        .arg(&["1", "50"])
        .query_async(&mut bare)
        .await
        .unwrap();
    assert_eq!(received, 0, "WAIT tells it, and undoes nothing");
    primary.kill();
    let fenced = self::fenced(promoted).await;
    let mark = fenced.mark(&resource("account/1")).await.unwrap().unwrap();
    assert_eq!(
        mark.token,
        token(5),
        "the mark is lower than what was acknowledged"
    );
    assert_eq!(put(&fenced, "late", 5).await, Verdict::Admitted);
}
