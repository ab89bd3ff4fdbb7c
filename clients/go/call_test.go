package fencepost

import (
	"context"
	"log"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

func (f *fake) inspectCode() codes.Code {
	_, err := f.Inspect(f.Context(), "r")
	return status.Code(err)
}

func TestInspectReturnsTheGrantAndSendsNoForeignMetadata(t *testing.T) {
	simulate(t, on("Inspect", func(e *exchange) {
		e.response = &pb.InspectResponse{Queue: 2, Grant: &pb.Grant{Holder: "h", Token: &pb.Token{Value: testToken}, RemainingMs: 5}}
	}), func(f *fake) {
		state, err := f.Inspect(metadata.AppendToOutgoingContext(f.Context(), "authorization", "secret"), "r")
		f.wantError(err, nil)
		equal(f, state, LockState{Token: testToken, Holder: "h", Remaining: 5 * ms, Waiters: 2})
		equal(f, len(metadata.ValueFromIncomingContext(f.calls("Inspect")[0].ctx, "authorization")), 0)
	})
}

func TestPauseDoublesEachRoundUntilTheTimeout(t *testing.T) {
	simulate(t, on("Inspect", func(e *exchange) { e.fail(codes.Unavailable, nil) }), func(f *fake) {
		equal(f, f.inspectCode(), codes.Unavailable)
		equal(f, f.elapsed(), 10*time.Second)
		calls := f.calls("Inspect")
		for i := range len(calls) - 1 {
			pause := min(30*ms<<(i/3), 500*ms)
			between(f, calls[i+1].at-calls[i].at, pause*3/4, pause)
			equal(f, calls[i].node, i%3+1)
		}
	})
}

func TestSlowNodesGetLongerAttempts(t *testing.T) {
	simulate(t, func(e *exchange) { e.delay(1500 * ms) }, func(f *fake) {
		equal(f, f.inspectCode(), codes.OK)
		equal(f, f.inspectCode(), codes.OK)
	})
}

func TestRefusalsOfAnIsolatedNodeDoNotKeepAttemptsShort(t *testing.T) {
	simulate(t, func(e *exchange) {
		switch {
		case e.method == "Status":
			e.response.(*pb.StatusResponse).InTouch = false
		case e.node == 3:
			e.fail(codes.Unavailable, nil)
		default:
			e.delay(1500 * ms)
		}
	}, func(f *fake) {
		equal(f, f.inspectCode(), codes.OK)
		f.wantCalls("Inspect1 Inspect2 Inspect3 Inspect1 Inspect2 Inspect3 Inspect1")
	})
}

func TestSlowNodesGetLongerProbes(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.delay(700 * ms); e.method == "Acquire" {
			e.delay(20 * time.Second)
		}
	}, func(f *fake) {
		f.wantError(f.run(noWork, WithWait(time.Minute)), nil)
		equal(f, len(f.calls("Acquire")), 4)
	})
}

func TestLeaderIsPreferredIfListedAndNotJustFailed(t *testing.T) {
	simulate(t, on("Inspect", func(e *exchange) {
		e.header.Leader.Address = "node:3"
		if e.number == 1 {
			e.header.Leader.Address = "node:9"
		} else if e.node == 3 {
			e.err = status.Error(codes.Internal, "stream reset")
		}
	}), func(f *fake) {
		for range 4 {
			equal(f, f.inspectCode(), codes.OK)
		}
		f.wantCalls("Inspect1 Inspect1 Inspect3 Inspect1 Inspect1")
	})
}

func TestFormingAndFrozenNodesAreSkipped(t *testing.T) {
	simulate(t, func(e *exchange) {
		switch e.node {
		case 2:
			e.header.ClusterId = ""
		case 3:
			e.hang()
		}
	}, func(f *fake) {
		equal(f, f.inspectCode(), codes.OK)
		equal(f, f.elapsed(), 200*ms)
	})
}

const pinAdvice = `; if the cluster was created again, see "Pinned applications" in docs/repairing-a-cluster.md`

func TestPinnedClientNamesBothClustersAndTheRunbook(t *testing.T) {
	id := strings.Repeat("a", 32)
	want := "; cluster " + id + " is pinned, but new has answered" + pinAdvice
	setup{config: Config{ClusterID: id}}.simulate(t, func(e *exchange) { e.header.ClusterId = "new" }, func(f *fake) {
		f.wantText(f.run(f.mustNotRun), "belongs to cluster new, not to "+id+want)
		equal(f, f.inspectCode(), codes.FailedPrecondition)
	})
	failingDNS := oneName(func(ctx context.Context, at time.Duration) ([]string, error) {
		if at > 0 {
			return nil, errNoSuchHost
		}
		return allNodes(ctx, at)
	})
	for _, s := range []setup{{}, failingDNS} {
		s.config.ClusterID = id
		s.simulate(t, func(e *exchange) {
			if e.header.ClusterId = id; e.at >= time.Second {
				e.header.ClusterId = "new"
			}
		}, func(f *fake) {
			f.wantText(f.run(workFor(time.Minute)), want) // The lease is lost.
			f.wantText(f.run(f.mustNotRun), want)
		})
	}
}

// lateConflict pins the cluster of nodes 1 and 3. Node 2 belongs to another, and answers Status late.
func lateConflict(t *testing.T, script func(*exchange), test func(*fake)) {
	id := strings.Repeat("a", 32)
	setup{config: Config{ClusterID: id}}.simulate(t, func(e *exchange) {
		if e.header.ClusterId = id; e.node == 2 {
			e.header.ClusterId = "other"
		}
		if e.method == "Status" {
			e.delay(time.Duration(e.node) * ms)
		}
		script(e)
	}, test)
}

func TestPinnedClusterRenewsAndReleasesDespiteAConflict(t *testing.T) {
	lateConflict(t, func(e *exchange) {
		switch {
		case e.is("Renew", 1):
			e.fail(codes.Unavailable, nil)
		case e.method == "Renew" && e.node == 2:
			e.response = renewalEnded(pb.EndedHow_ENDED_HOW_REVOKED)
		}
	}, func(f *fake) {
		f.wantError(f.run(workFor(2*testTTL)), nil)
		f.wantCalls("Acquire1 Renew1 Renew2 Renew3 Renew3 Renew3 Renew3 Renew3 Release3")
		equal(f, f.inspectCode(), codes.FailedPrecondition)
	})
}

func TestRefusalOfAnotherClusterDoesNotEndAWithdrawal(t *testing.T) {
	lateConflict(t, func(e *exchange) {
		switch {
		case e.method == "Acquire":
			e.hang()
		case e.is("Withdraw", 1):
			e.fail(codes.Unavailable, nil)
		case e.method == "Withdraw" && e.node == 2:
			e.fail(codes.Aborted, nil)
		}
	}, func(f *fake) {
		ctx, cancel := context.WithCancel(f.Context())
		time.AfterFunc(100*ms, cancel)
		f.wantError(f.Hold(ctx, "r", f.mustNotRun), context.Canceled)
		f.Close()
		f.wantCalls("Acquire1 Withdraw1 Withdraw2 Withdraw3")
	})
}

func TestNewClusterIsFollowedOnlyIfItContinuesTheTokens(t *testing.T) {
	oldID := strings.Repeat("a", 32)
	for name, c := range map[string]struct {
		floor          uint64
		issuer, pinned string
		want           codes.Code
	}{
		"higher tokens":  {floor: testToken + 1, issuer: "test", want: codes.OK},
		"lower tokens":   {floor: 5, issuer: "test", want: codes.FailedPrecondition},
		"no tokens yet":  {issuer: "test", want: codes.Unavailable},
		"another issuer": {floor: testToken + 1, issuer: "other", want: codes.FailedPrecondition},
		"pinned":         {floor: testToken + 1, issuer: "test", pinned: oldID, want: codes.FailedPrecondition},
	} {
		t.Run(name, func(t *testing.T) {
			setup{config: Config{ClusterID: c.pinned}}.simulate(t, func(e *exchange) {
				if e.header.ClusterId = oldID; e.at >= time.Second {
					e.header.ClusterId, e.header.Issuer = "new", c.issuer
					if state, ok := e.response.(*pb.StatusResponse); ok {
						state.Floor = c.floor
					}
				}
			}, func(f *fake) {
				f.wantError(f.run(workFor(time.Minute)), ErrLost)
				equal(f, f.inspectCode(), c.want)
			})
		})
	}
}

func TestAnotherClusterIsSkippedWhileTheKnownOneAnswers(t *testing.T) {
	simulate(t, func(e *exchange) {
		if e.node == 3 && e.method == "Status" {
			e.delay(300 * ms)
		} else if e.node != 3 && e.at >= time.Second {
			e.header.ClusterId = "new"
			if state, ok := e.response.(*pb.StatusResponse); ok {
				state.Floor = testToken + 1
			}
		}
	}, func(f *fake) {
		f.wantError(f.run(func(ctx context.Context, _ *Lease) error {
			sleep(ctx, time.Minute)
			equal(f, f.inspectCode(), codes.OK)
			return nil
		}), nil)
		equal(f, f.cluster.askedAt().ClusterId, "old")
	})
}

// logLines receives what the default logger writes.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func TestStoppedClusterIsReportedEarlyAndOnce(t *testing.T) {
	setup{config: Config{Endpoints: []string{"node:4"}}}.simulate(t, nil, func(f *fake) {
		lines := make(logLines, 1000)
		log.SetOutput(lines)
		defer log.SetOutput(os.Stderr)
		failures := make(chan error)
		for range 5 {
			go func() { failures <- f.run(f.mustNotRun, WithWait(45*time.Second)) }()
		}
		equal(f, strings.Contains(<-lines, "FENCEPOST_ENDPOINTS"), true)
		between(f, f.elapsed(), 3*time.Second, 4*time.Second)
		for range 5 {
			f.wantText(<-failures, "check that the cluster runs at node:4, or set FENCEPOST_ENDPOINTS")
		}
		equal(f, len(lines), 0)
	})
}
