package fencepost

import (
	"log/slog"
	"sync"
	"time"
)

const (
	warningInterval = time.Minute
	// maxWarnings bounds the backlog of a blocked handler. It has room for all cleanup that Close gives up.
	maxWarnings = 2 * maxFailedCleanups
)

// A logger passes warnings to log/slog in the background. It ignores a panic of the handler, which
// only that handler could report.
type logger struct {
	callbackQueue
	failureAt recent
	// Each of these mistakes with a shared lock gets one warning, whatever its name.
	exclusiveMinimum, finalSlash sync.Once
}

func (l *logger) warn(message string, args ...any) {
	l.offer(func() { slog.Warn("fencepost: "+message, args...) }, maxWarnings)
}

// keepsFailing logs one failure in each warningInterval, however many calls fail.
func (l *logger) keepsFailing(err error) {
	if l.failureAt.markUnlessWithin(warningInterval) {
		l.warn("a call keeps failing; retrying", "error", err)
	}
}
