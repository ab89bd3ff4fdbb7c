//! MySQL's group replication and MariaDB's Galera, with three members. All holders use the same member.

use fencepost_testing::{
    databases::{Durability, Mariadb},
    ports,
};

use crate::stacks::database::Database;

use super::{
    UPDATES, create_tables,
    holder::Holder,
    race::{Race, unguarded_control},
    wait_for_copy,
};

const MEMBERS: i64 = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs .ci/run topologies"]
async fn group_replication_with_one_primary_loses_no_update() {
    assert!(Mariadb::is_mysql(), "set FENCEPOST_MYSQL_PROGRAMS");
    let mut servers = Vec::new();
    let mut first_port = None;
    for id in 1..=MEMBERS {
        let server = start_group_member(id);
        let admin = Database::connect(server.url("mysql")).await;
        let port = admin.number("SELECT CAST(@@port AS SIGNED)").await.unwrap();
        let (seed, is_first) = (*first_port.get_or_insert(port), id == 1);
        let join = format!(
            "SET GLOBAL group_replication_local_address = '127.0.0.1:{port}';
             SET GLOBAL group_replication_group_seeds = '127.0.0.1:{seed}';
             SET GLOBAL group_replication_bootstrap_group = {is_first};
             CHANGE REPLICATION SOURCE TO SOURCE_USER = 'root' FOR CHANNEL 'group_replication_recovery';
             START GROUP_REPLICATION"
        );
        admin.execute(&join).await;
        let online = "SELECT count(*) FROM performance_schema.replication_group_members WHERE member_state = 'ONLINE'";
        admin.wait_for(online, id).await;
        admin
            .wait_for(
                "SELECT CAST(@@super_read_only AS SIGNED)",
                i64::from(!is_first),
            )
            .await;
        servers.push(server);
    }
    race_with_switchover(
        &servers,
        "SELECT group_replication_set_as_primary(@@server_uuid)",
    )
    .await;
}

fn start_group_member(id: i64) -> Mariadb {
    let options = [
        &format!("--server-id={id}"),
        "--gtid-mode=ON",
        "--enforce-gtid-consistency",
        "--report-host=127.0.0.1",
        "--plugin-load-add=group_replication.so",
        "--group-replication-group-name=aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa",
        "--group-replication-start-on-boot=OFF",
        "--group-replication-single-primary-mode=ON",
        "--group-replication-consistency=BEFORE_ON_PRIMARY_FAILOVER",
        // The members communicate through the server's own port, which is bound to the loopback interface.
        "--group-replication-communication-stack=MYSQL",
    ];
    Mariadb::start_on_tcp_with(Durability::ServerCrash, &options)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs .ci/run topologies"]
async fn galera_with_one_writer_loses_no_update() {
    let mut servers = Vec::new();
    let mut peers = Vec::new();
    for size in 1..=MEMBERS {
        let address = free_address();
        let server = start_galera_node(&address, &peers.join(","));
        let admin = Database::connect(server.url("mysql")).await;
        let synced = format!(
            "SELECT count(*) FROM information_schema.global_status WHERE (variable_name, variable_value) \
             IN (('wsrep_local_state_comment', 'Synced'), ('wsrep_cluster_size', '{size}'))"
        );
        admin.wait_for(&synced, 2).await;
        peers.push(address);
        servers.push(server);
    }
    // Each node accepts writes. This read waits until the node has applied all commits of the previous writer.
    let catch_up = "SET SESSION wsrep_sync_wait = 1; SELECT balance FROM accounts";
    race_with_switchover(&servers, catch_up).await;
}

/// A node without peers forms the cluster.
fn start_galera_node(address: &str, peers: &str) -> Mariadb {
    let provider = format!(
        "gmcast.listen_addr=tcp://{address};ist.recv_addr={};gcache.size=16M",
        free_address()
    );
    let options = [
        "--binlog-format=ROW",
        "--innodb-autoinc-lock-mode=2",
        // Where this is on, the unguarded control gets errors instead of losing updates.
        "--loose-innodb-snapshot-isolation=OFF",
        "--wsrep-on",
        "--wsrep-provider=/usr/lib/galera/libgalera_smm.so",
        &format!("--wsrep-provider-options={provider}"),
        &format!("--wsrep-cluster-address=gcomm://{peers}"),
        &format!("--wsrep-node-name={address}"),
        &format!("--wsrep-node-address={address}"),
        &format!("--wsrep-sst-receive-address={}", free_address()),
    ];
    Mariadb::start_on_tcp_with(Durability::ServerCrash, &options)
}

fn free_address() -> String {
    format!("127.0.0.1:{}", ports::free())
}

/// Half of the updates go to the first member. The second then runs the SQL of `take_over`, and gets the other half.
async fn race_with_switchover(servers: &[Mariadb], take_over: &str) {
    let members = create_database(servers).await;
    let (first, second) = (&members[0], &members[1]);
    let mut holders = Holder::start_all(first, None).await;
    // They start early, so that their start gives the second member no time to catch up.
    let mut successors = Holder::start_all(second, None).await;
    unguarded_control(&mut holders, first).await;

    let race = Race::default();
    race.run(&mut holders, UPDATES / 2).await;
    second.execute(take_over).await;
    race.assert_still_refused(&mut successors).await;
    race.run(&mut successors, UPDATES / 2).await;
    for member in &members {
        wait_for_copy(second, member).await;
        race.assert_none_lost(member).await;
    }
}

/// Creates the database on the first server, and connects to it on each.
async fn create_database(servers: &[Mariadb]) -> Vec<Database> {
    let first = create_tables(servers[0].fresh("stack").await).await;
    let (_, name) = first.url.rsplit_once('/').unwrap();
    let tables =
        format!("SELECT count(*) FROM information_schema.tables WHERE table_schema = '{name}'");
    let count = first.number(&tables).await.unwrap();
    let mut members = Vec::new();
    for server in servers {
        let admin = Database::connect(server.url("mysql")).await;
        admin.wait_for(&tables, count).await;
        members.push(Database::connect(server.url(name)).await);
    }
    members
}
