//! Controls a *stack*: a small application that writes through one ORM or driver, and fences its transactions.
//!
//! `.ci/clients/LANGUAGE` builds each as `target/clients/LANGUAGE/stack-NAME`. It opens the database in `DATABASE_URL`:
//! `postgres://postgres@127.0.0.1:PORT/NAME`, `mysql://root@127.0.0.1:PORT/NAME`, or `sqlite://` and an absolute path.
//! The database keeps its default isolation level, and SQLite is in WAL mode and needs a busy timeout of 60 s. These
//! tables exist, and so does account 1:
//!
//! ```sql
//! CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL);
//! CREATE TABLE entries (id BIGINT PRIMARY KEY);
//! ```
//!
//! The program prints `ready`, reads commands until its input ends, and prints one line for each. Lines are UTF-8, and
//! their fields are separated by tabs. `FENCES` stands for the fields issuer, resource and token, once or several times.
//! Pass them to the guard in this order. An empty issuer is none.
//!
//! | command | what the application does |
//! |---|---|
//! | `begin` | opens a block with the stack's own transaction, without the guard |
//! | `savepoint` | opens a block with the stack's own nested transaction |
//! | `fenced FENCES` | opens the guard's block, which joins the enclosing transaction if there is one |
//! | `end` | leaves the innermost block normally |
//! | `fail` | leaves the innermost block with an error, and responds with `ok` if that error came out of it |
//! | `raise FENCES` | only raises the marks. Outside a block, it gives the guard its pool, session or connection. |
//! | `read` | loads account 1 in the usual way, through the session's cache, and responds with `ok BALANCE` |
//! | `write BALANCE ID` | changes and saves the account that it has read last, without a flush, and inserts an entry |
//! | `repeat COUNT [FENCES]` | runs transactions that read the account and add 1: `begin`, or `fenced` with tokens that rise by 1 |
//!
//! A command that opens a block responds from inside it, and runs the following commands there. The response is `ok`, or
//! `error KIND MESSAGE`. So the application swallows each error, and stays in the enclosing block. `read` and `write`
//! come only inside a block, and a `write` only after a `read`, which can have been in an earlier transaction.
//!
//! | `KIND` | meaning |
//! |---|---|
//! | `stale` | `MESSAGE` is that of the error, with both tokens |
//! | `foreign`, `snapshot`, `missing`, `usage`, `invalid` | a foreign token, an old snapshot, a missing table, wrong use, an invalid argument |
//! | `unsupported` | for `savepoint`: the stack has no nested transactions |
//! | `other` | any error of the stack or the database |
//!
//! Further fields after `ready` admit a limit of the stack, which its README must state:
//!
//! | field | limit |
//! |---|---|
//! | `writes-after-refusal` | Only in SQLite: the guard rolls back, but cannot stop later statements. |
//! | `hidden-savepoints` | The guard cannot see that a transaction is nested. |
