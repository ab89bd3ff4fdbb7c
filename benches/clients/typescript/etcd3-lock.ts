// Measures the lock of the package etcd3. All holders share one client.
//
// A lock takes three calls and a stream: it grants a lease, opens a stream to renew it, creates the key, and revokes
// the lease. It cannot wait, so `acquire` fails if the previous lock was not released.

import { Etcd3 } from "etcd3";
import { serve, server } from "./cycles";

const client = new Etcd3({ hosts: server });

void serve((resource) => client.lock(resource).do(() => undefined));
