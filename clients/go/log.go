package fencepost

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"
)

const (
	warningInterval = time.Minute
	// maxWarnings bounds the backlog of a blocked handler.
	maxWarnings = 10_000
	// summaryInterval is how long the warnings of one cause are only counted.
	summaryInterval = 10 * time.Second
	// maxNamedResources is how many resources a summary names.
	maxNamedResources = 10
)

// A logger passes warnings to log/slog in the background. It ignores a panic of the handler, which
// only that handler could report.
type logger struct {
	callbackQueue
	failureAt recent
	// Each of these mistakes with a shared lock gets one warning, whatever its name.
	exclusiveMinimum, finalSlash sync.Once

	summariesMu sync.Mutex
	summaries   map[warningCause]*summary // of the causes that were logged within summaryInterval
}

// A warningCause is what the warnings about different resources have in common. The reason may be empty.
type warningCause struct{ message, reason string }

// A summary has the warnings of one cause that have not been logged.
type summary struct {
	count     int
	resources []string // the first ones
	args      []any    // of the last one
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

// warnAbout is for a warning that one outage can cause for thousands of resources. It logs the first of a
// cause, and then one summary in each summaryInterval.
func (l *logger) warnAbout(resource string, cause warningCause, args ...any) {
	if cause.reason != "" {
		args = slices.Concat([]any{"reason", cause.reason}, args)
	}
	l.summariesMu.Lock()
	defer l.summariesMu.Unlock()
	s := l.summaries[cause]
	if s == nil {
		l.warn(cause.message, slices.Concat([]any{"resource", resource}, args)...)
		l.beginSummaryLocked(cause)
		return
	}
	s.count, s.args = s.count+1, args
	if len(s.resources) < maxNamedResources {
		s.resources = append(s.resources, resource)
	}
}

func (l *logger) beginSummaryLocked(cause warningCause) {
	l.summaries[cause] = &summary{}
	time.AfterFunc(summaryInterval, func() {
		l.summariesMu.Lock()
		defer l.summariesMu.Unlock()
		if l.summarizeLocked(cause) {
			l.beginSummaryLocked(cause)
		} else {
			delete(l.summaries, cause)
		}
	})
}

// summarize logs all warnings that have only been counted, because the program may end next.
func (l *logger) summarize() {
	l.summariesMu.Lock()
	defer l.summariesMu.Unlock()
	for cause := range l.summaries {
		l.summarizeLocked(cause)
	}
}

// summarizeLocked reports whether there was anything to log.
func (l *logger) summarizeLocked(cause warningCause) bool {
	s := l.summaries[cause]
	if s.count == 0 {
		return false
	}
	l.warn(fmt.Sprintf("%s (%d more)", cause.message, s.count), slices.Concat([]any{"resources", s.resources}, s.args)...)
	*s = summary{}
	return true
}
