package fencepost

import (
	"time"

	"golang.org/x/sys/unix"
)

func systemClock() clock {
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, new(unix.Timespec)) != nil {
		return portableClock(readSystemTimes)
	}
	return func() time.Duration {
		var now unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) // Fails only for an unsupported clock.
		return time.Duration(now.Nano())
	}
}
