//! Each client has its own DNS lookups.

use fencepost_testing::binary::rerun_test;
use fencepost_testing::fake::{Action, FakeNode, client};
use fencepost_testing::preload;

use crate::{LONG_TIMEOUT, SHORT_TIMEOUT, acquire, acquire_grant};

/// The first lookup of the process never ends, like one that a forked child has inherited without its thread.
const ENDLESS_LOOKUP: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <unistd.h>

int getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **found) {
    static _Atomic int lookups;
    if (lookups++ == 0) for (;;) pause();
    __typeof__(getaddrinfo) *look_up = dlsym(RTLD_NEXT, "getaddrinfo");
    return look_up(host, port, hints, found);
}
"#;

const IS_PRELOADED: &str = "FENCEPOST_TEST_ENDLESS_LOOKUP";

#[tokio::test]
async fn a_new_client_does_not_wait_for_the_lookup_of_another() {
    if std::env::var_os(IS_PRELOADED).is_none() {
        let run = rerun_test("lookups::a_new_client_does_not_wait_for_the_lookup_of_another")
            .env(IS_PRELOADED, "1")
            .env(
                "LD_PRELOAD",
                preload::build("endless-lookup", ENDLESS_LOOKUP),
            )
            .output()
            .unwrap();
        let printed = String::from_utf8([run.stdout, run.stderr].concat()).unwrap();
        assert!(printed.contains("ok. 1 passed"), "{printed}");
        return;
    }
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let name = node.address.replace("127.0.0.1", "localhost");
    let stuck = client(&[&name], SHORT_TIMEOUT);
    let error = acquire(&stuck).await.unwrap_err().to_string();
    assert!(error.contains("DNS lookup of localhost"), "{error}");
    acquire_grant(&client(&[&name], LONG_TIMEOUT)).await;
}
