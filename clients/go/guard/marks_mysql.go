package guard

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
)

// The statements for MySQL have hexadecimal literals instead of parameters, because the driver would
// prepare each in a separate round trip. An INSERT locks exactly its rows, in their order.

const (
	mysqlAdmits = "issuer = VALUES(issuer) AND token <= VALUES(token)"
	// The presented count of admissions comes from the transaction's snapshot.
	mysqlAdmitsSnapshot = mysqlAdmits + " AND admissions = VALUES(admissions)"
	// mysqlRefuse overflows in every SQL mode, which fails the statement. The row count alone proves nothing:
	// a refused row also counts as changed if it has system versioning, or a trigger that sets a timestamp.
	mysqlRefuse = "0 * (~0 + VALUES(token))"

	// notInSnapshot is no row's count of admissions.
	notInSnapshot = math.MaxInt64
)

// raiseWithoutSnapshot raises marks in a transaction that has read nothing yet.
func (m marks) raiseWithoutSnapshot(ctx context.Context, tx transaction, batch []Sequencer) error {
	// A new row is only inserted the first time, but a required fence notes a mark when it is updated.
	for range 2 {
		count, err := m.updateMarks(ctx, tx, batch, mysqlAdmits, nil)
		if err != nil && !mysqlRefused.MatchString(err.Error()) {
			return m.translate(err)
		} else if err != nil {
			return cmp.Or(m.findRefusal(ctx, tx, batch), m.translate(err))
		} else if areUpdated(batch, count) {
			return nil
		}
	}
	return m.translate(errUnchanged)
}

// lockRows locks the rows of all marks, and creates those that are missing. It comes before any
// read: that takes the snapshot, which would grow old during the wait for a later mark.
func (m marks) lockRows(ctx context.Context, tx transaction, batches [][]Sequencer) error {
	for _, batch := range batches {
		rows := join(batch, ", ", func(s Sequencer) string { return fmt.Sprintf("(X'%x', X'%x', 0, 0)", s.Resource, s.Issuer) })
		if _, err := tx.exec(ctx, m.insertOrUpdate(rows, "resource = resource")); err != nil {
			return m.translate(err)
		}
	}
	return nil
}

// raiseLocked reads the counts of admissions from the transaction's snapshot, and raises the marks
// if those counts are current.
func (m marks) raiseLocked(ctx context.Context, tx transaction, batch []Sequencer) error {
	seen, err := m.readAdmissions(ctx, tx, batch, "")
	if err != nil {
		return m.translate(err)
	}
	count, failure := m.updateMarks(ctx, tx, batch, mysqlAdmitsSnapshot, seen)
	switch {
	case failure == nil && areUpdated(batch, count):
		return nil
	case failure == nil:
		return m.translate(errUnchanged)
	case !mysqlRefused.MatchString(failure.Error()):
		return m.translate(failure)
	}
	current, err := m.readAdmissions(ctx, tx, batch, syntaxes[MySQL].lock)
	if err != nil {
		return m.translate(err)
	}
	if old := slices.IndexFunc(batch, func(s Sequencer) bool { return seen[s.Resource] != current[s.Resource] }); old >= 0 {
		return cmp.Or(m.findRefusal(ctx, tx, batch[:old+1]), ErrOldSnapshot)
	}
	return cmp.Or(m.findRefusal(ctx, tx, batch), m.translate(failure))
}

// readAdmissions returns a count for each resource of the batch. Without a lock, it reads the snapshot.
func (m marks) readAdmissions(ctx context.Context, tx transaction, batch []Sequencer, lock string) (map[string]int64, error) {
	counts := map[string]int64{}
	for _, s := range batch {
		counts[s.Resource] = notInSnapshot
	}
	query := m.sql("SELECT resource, admissions FROM %s")
	if len(batch) > 1 {
		query += " FORCE INDEX (PRIMARY)" // At SERIALIZABLE, a scan would lock other marks.
	}
	resources := join(batch, ", ", func(s Sequencer) string { return fmt.Sprintf("X'%x'", s.Resource) })
	// Only database/sql connects to MySQL.
	rows, err := tx.(sqlTransaction).tx.QueryContext(ctx, query+" WHERE resource IN ("+resources+")"+lock)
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

// updateMarks fails with mysqlRefused, and changes nothing, unless each existing row meets the condition.
// The count of admissions makes an equal token change the row too.
func (m marks) updateMarks(ctx context.Context, tx transaction, batch []Sequencer, condition string, seen map[string]int64) (int64, error) {
	rows := join(batch, ", ", func(s Sequencer) string {
		return fmt.Sprintf("(X'%x', X'%x', %d, %d)", s.Resource, s.Issuer, s.Token, seen[s.Resource])
	})
	changes := fmt.Sprintf("token = IF(%[1]s, VALUES(token), token), admissions = admissions + IF(%[1]s, 1, %[2]s)", condition, mysqlRefuse)
	return tx.exec(ctx, m.insertOrUpdate(rows, changes))
}

func (m marks) insertOrUpdate(rows, changes string) string {
	return m.sql("INSERT INTO %s (resource, issuer, token, admissions) VALUES ") + rows + " ON DUPLICATE KEY UPDATE " + changes
}

// areUpdated takes the row count of updateMarks. A new row counts 1, and an updated one 2, or 3 with system versioning.
func areUpdated(batch []Sequencer, count int64) bool { return count >= 2*int64(len(batch)) }
