package guard

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
)

// The statements for MySQL have hexadecimal literals instead of parameters, because the driver would
// prepare each in a separate round trip. An INSERT locks exactly its rows, in their order.

const (
	// The presented count of admissions comes from the transaction's snapshot.
	mysqlAdmits = "issuer = VALUES(issuer) AND token <= VALUES(token) AND admissions = VALUES(admissions)"

	// notInSnapshot is no row's count of admissions.
	notInSnapshot = math.MaxInt64
	// maxList is the most names in a list. MariaDB turns a longer one into a join, which may scan the table.
	maxList = 999
)

// raiseInMySQL locks the marks, reads their counts of admissions from the transaction's snapshot, and raises the
// marks only if those counts are still current. This prevents a lost update: an older snapshot would hide the writes
// of the previous holder. See "Why MySQL needs three statements" in docs/reference/sql.md.
func (m marks) raiseInMySQL(ctx context.Context, tx transaction) error {
	batches := m.batches()
	if err := m.lockRows(ctx, tx, batches); err != nil {
		return err
	}
	for _, batch := range batches {
		if err := m.raiseLocked(ctx, tx, batch); err != nil {
			return err
		}
	}
	return nil
}

// lockRows locks the rows of all marks, and creates those that are missing. It comes before our first read,
// which takes the snapshot: one from before the wait for a mark could be too old, and would then be refused.
//
// It must change no existing row, because our read would then see the newest count of admissions in any snapshot.
// A changed row counts at least twice, and any other at most once.
func (m marks) lockRows(ctx context.Context, tx transaction, batches [][]Sequencer) error {
	for _, batch := range batches {
		rows := join(batch, ", ", func(s Sequencer) string { return fmt.Sprintf("(X'%x', X'%x', 0, 0)", s.Resource, s.Issuer) })
		count, err := tx.exec(ctx, m.insertOrUpdate(rows, "resource = resource"))
		if err != nil {
			return m.translate(err)
		}
		if count > int64(len(batch)) {
			return fmt.Errorf("guard: a trigger or system versioning changes the rows of %s when they are locked, which hides "+
				"an old snapshot; drop the trigger that sets a column, or the system versioning, from this table", m.table)
		}
	}
	return nil
}

// raiseLocked reads the counts of admissions from the transaction's snapshot, and raises the marks
// if those counts are current.
func (m marks) raiseLocked(ctx context.Context, tx transaction, batch []Sequencer) error {
	var count int64
	seen, err := m.readAdmissions(ctx, tx, batch)
	if err == nil {
		count, err = m.updateMarks(ctx, tx, batch, seen)
	}
	switch {
	case err == nil && areUpdated(batch, count):
		return nil
	case err == nil:
		return m.translate(errUnchanged)
	case !hasMySQLCode(err, mysqlOverflow, mysqlNoIndex):
		return m.translate(err)
	case len(batch) == 1:
		return cmp.Or(m.findRefusal(ctx, tx, batch[0]), m.refusal(batch[0], ErrOldSnapshot))
	}
	// Halving finds the first refusal. Single marks also work without a primary key, and in any collation.
	half := len(batch) / 2
	if err := m.raiseLocked(ctx, tx, batch[:half]); err != nil {
		return err
	}
	return m.raiseLocked(ctx, tx, batch[half:])
}

// readAdmissions returns a count for each resource of the batch, from the transaction's snapshot.
func (m marks) readAdmissions(ctx context.Context, tx transaction, batch []Sequencer) (map[string]int64, error) {
	counts := map[string]int64{}
	for _, s := range batch {
		counts[s.Resource] = notInSnapshot
	}
	query := m.sql("SELECT resource, admissions FROM %s")
	if len(batch) > 1 {
		query += " FORCE INDEX (PRIMARY)" // At SERIALIZABLE, a scan would lock other marks.
	}
	var lists []string
	for part := range slices.Chunk(batch, maxList) {
		names := join(part, ", ", func(s Sequencer) string { return fmt.Sprintf("X'%x'", s.Resource) })
		lists = append(lists, "resource IN ("+names+")")
	}
	// Only database/sql connects to MySQL.
	rows, err := tx.(sqlTransaction).tx.QueryContext(ctx, query+" WHERE "+strings.Join(lists, " OR "))
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var resource string
		var count int64
		if err := rows.Scan(&resource, &count); err != nil {
			return nil, err
		}
		if len(batch) == 1 {
			resource = batch[0].Resource // The column's collation may have found another spelling.
		}
		counts[resource] = count
	}
	return counts, rows.Err()
}

// updateMarks changes nothing, and fails by an overflow in every SQL mode, unless each existing row meets
// mysqlAdmits. The row count alone proves nothing: a refused row also counts as changed if a trigger sets a
// timestamp that has advanced since lockRows.
func (m marks) updateMarks(ctx context.Context, tx transaction, batch []Sequencer, seen map[string]int64) (int64, error) {
	rows := join(batch, ", ", func(s Sequencer) string {
		return fmt.Sprintf("(X'%x', X'%x', %d, %d)", s.Resource, s.Issuer, s.Token, seen[s.Resource])
	})
	changes := fmt.Sprintf("token = IF(%[1]s, VALUES(token), token), admissions = admissions + SIGN(~0 + IF(%[1]s, 0, 1))", mysqlAdmits)
	return tx.exec(ctx, m.insertOrUpdate(rows, changes))
}

func (m marks) insertOrUpdate(rows, changes string) string {
	return m.sql("INSERT INTO %s (resource, issuer, token, admissions) VALUES ") + rows + " ON DUPLICATE KEY UPDATE " + changes
}

// areUpdated takes the row count of updateMarks. A new row counts 1, and an updated one 2, or 3 with system versioning.
func areUpdated(batch []Sequencer, count int64) bool { return count >= 2*int64(len(batch)) }
