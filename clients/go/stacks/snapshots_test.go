package stacks_test

import (
	"context"
	"net"
	"testing"

	"fencepost.invalid/fencepost/guard"
	"github.com/go-sql-driver/mysql"
	"gorm.io/gorm"
)

// snapshotAtBegin imitates a MySQL server whose BEGIN takes the snapshot.
type snapshotAtBegin struct{ net.Conn }

// A packet has a header of four bytes, and 3 means a query.
func (c snapshotAtBegin) Write(packet []byte) (int, error) {
	const begin = "\x03START TRANSACTION"
	if string(packet[4:]) != begin {
		return c.Conn.Write(packet)
	}
	const query = begin + " WITH CONSISTENT SNAPSHOT"
	_, err := c.Conn.Write(append([]byte{byte(len(query)), 0, 0, 0}, query...))
	return len(packet), err
}

// expectOldSnapshots lets each block form wait for a holder of its second mark.
func (f fixture) expectOldSnapshots() {
	f.expect(f.deposit(group(5, 5)), "ok")
	for _, fenced := range []block{
		sqlBlock(f.open(f.url)),
		gormBlock(f.gorm(gorm.Config{})),
		gormBlock(f.gorm(gorm.Config{PrepareStmt: true})),
	} {
		holder := must(f.db.BeginTx(f.ctx, nil))
		f.expect(guard.RaiseMark(f.ctx, holder, group(0, 5)), "ok")
		next := make(chan error, 1)
		go func() { next <- fenced.deposit(f.ctx, group(6, 6)) }()
		f.awaitWaiters(1)
		f.expect(holder.Commit(), "ok")
		f.expect(<-next, "snapshot")
	}
	f.expectState(10, 5)
}

func TestOldSnapshotIsRefusedIfBeginHasTakenIt(t *testing.T) {
	mysql.RegisterDialContext("tcp", func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		return snapshotAtBegin{conn}, err
	})
	defer mysql.DeregisterDialContext("tcp")
	newFixture(t, "mysql").expectOldSnapshots()
}

func TestOldSnapshotIsRefusedIfATriggerHasTakenIt(t *testing.T) {
	for _, event := range []string{"BEFORE INSERT", "AFTER UPDATE"} {
		t.Run(event, func(t *testing.T) {
			f := newFixture(t, "mysql")
			f.exec("CREATE TRIGGER reading " + event + " ON fencing_marks FOR EACH ROW SELECT COUNT(*) INTO @accounts FROM accounts")
			f.expectOldSnapshots()
		})
	}
}
