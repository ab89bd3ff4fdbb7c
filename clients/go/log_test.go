package fencepost

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestWarningsOfOneCauseAreCombined(t *testing.T) {
	logged := recordLog(t)
	simulate(t, nil, func(f *fake) {
		warn := func(reason string, from, to int) {
			for i := from; i < to; i++ {
				f.Client.log.warnAbout(strconv.Itoa(i), warningCause{"trouble", reason}, "error", i)
			}
			synctest.Wait()
		}
		warn("a", 0, 20)
		warn("b", 0, 1)
		equal(f, logged("trouble"), 2)
		equal(f, logged("trouble resource=0 reason=a error=0"), 1)

		time.Sleep(summaryInterval + ms)
		warn("a", 20, 22)
		equal(f, logged("trouble"), 3)
		equal(f, logged(`trouble (19 more) resources="[1 2 3 4 5 6 7 8 9 10]" reason=a error=19`), 1)

		time.Sleep(2 * summaryInterval)
		equal(f, logged(`(2 more) resources="[20 21]"`), 1)
		warn("a", 22, 24)
		equal(f, logged("resource=22"), 1)
		f.Close()
		equal(f, logged("(1 more) resources=[23]"), 1)
		equal(f, logged("trouble"), 6)
	})
}

func TestCandidatesShareTheirWarning(t *testing.T) {
	logged := recordLog(t)
	simulate(t, outage(0, time.Hour), func(f *fake) {
		for i := range 20 {
			go f.Lead(f.Context(), strconv.Itoa(i), f.mustNotRun)
		}
		time.Sleep(time.Minute)
		equal(f, logged("a candidate"), 2)
		equal(f, logged("a candidate", "(19 more)"), 1)
	})
}

func TestCloseCombinesTheWarningsAboutRunningWork(t *testing.T) {
	logged := recordLog(t)
	simulate(t, nil, func(f *fake) {
		for i := range 20 {
			_, err := f.Lock(f.Context(), strconv.Itoa(i))
			f.wantError(err, nil)
		}
		f.Close()
		equal(f, logged("work still runs"), 2)
		equal(f, logged("work still runs", "(19 more)"), 1)
	})
}
