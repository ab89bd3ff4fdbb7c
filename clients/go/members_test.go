package fencepost

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

var firstNodeOnly = setup{config: Config{Endpoints: []string{"node:1"}}}

// members makes a status list these nodes, each at its own port of the host.
func (e *exchange) members(host string, nodes ...int) {
	e.header.NodeId = uint64(e.node)
	if state, ok := e.response.(*pb.StatusResponse); ok {
		state.Members = nil
		for _, node := range nodes {
			state.Members = append(state.Members, &pb.Member{NodeId: uint64(node), ClientAddress: fmt.Sprint(host, ":", node)})
		}
	}
}

func (f *fake) wantNodes(want string) {
	f.Helper()
	var endpoints []string
	for _, n := range f.router.nodes() {
		endpoints = append(endpoints, n.endpoint)
	}
	equal(f, strings.Join(endpoints, " "), want)
}

func TestHolderOutlivesTheMachinesOfItsEndpoints(t *testing.T) {
	count := recordLog(t)
	firstNodeOnly.simulate(t, func(e *exchange) {
		switch {
		case e.at < 30*time.Second:
			e.members("NODE", 1)
		case e.at < 70*time.Second:
			e.members("NODE", 1, 2)
		case e.node == 1:
			e.hang()
		default:
			e.members("NODE", 3)
		}
	}, func(f *fake) {
		f.wantError(f.run(workFor(3*time.Minute)), nil)
		equal(f, f.last("Release").node, 3)
		f.wantNodes("node:1 NODE:3")
	})
	equal(t, count("the endpoints are outdated"), 1)
}

func TestMachinesThatAreGoneAreNotTriedBeforeTheMembers(t *testing.T) {
	// All three names lead to node 1. After it has left, the learned node 3 leads, and then freezes.
	gone := setup{config: Config{Endpoints: []string{"node:1", "b:1", "c:1"}}}
	gone.simulate(t, func(e *exchange) {
		e.members("node", 2, 3)
		e.header.Leader.Address = "node:3"
		switch {
		case e.at < 5*time.Second:
			e.members("node", 1, 2, 3)
		case e.node == 1, e.node == 3 && e.at > 70*time.Second:
			e.hang()
		}
	}, func(f *fake) {
		f.wantError(f.run(workFor(80*time.Second)), nil)
		equal(f, f.last("Release").node, 2)
		equal(f, slices.ContainsFunc(f.calls("Renew"), func(e *exchange) bool { return e.node == 1 && e.at > 70*time.Second }), false)
	})
}

func TestAnotherClusterAtAnOutdatedEndpointIsOnlyAvoided(t *testing.T) {
	for name, asOther := range map[string]func(*exchange){
		"other issuer": func(e *exchange) { e.header.ClusterId, e.header.Issuer = "other", "other" },
		"same issuer":  func(e *exchange) { e.header.ClusterId = "other" },
		"refusal":      func(e *exchange) { e.fail(codes.Unauthenticated, nil) },
	} {
		for _, isVerified := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ", verified: ", isVerified), func(t *testing.T) {
				firstNodeOnly.simulate(t, func(e *exchange) {
					if e.members("node", 2, 3); e.is("Status", 1) {
						e.members("node", 1, 2, 3)
					}
					e.header.Leader.Address = "node:2"
					switch {
					case e.at < 3*time.Second:
					case e.node == 1:
						if state, ok := e.response.(*pb.StatusResponse); ok {
							state.Floor = testToken + 1
						}
						asOther(e)
					case e.at < 20*time.Second:
						e.fail(codes.Unavailable, nil)
					}
				}, func(f *fake) {
					f.wantError(f.run(workFor(2*time.Second)), nil)
					time.Sleep(2 * time.Second)
					if !isVerified {
						f.wantError(f.cluster.observe(&pb.ResponseHeader{ClusterId: "third"}), errOtherCluster)
					}
					f.wantError(f.run(noWork, WithWait(time.Minute)), nil)
					between(f, f.last("Release").node, 2, 3)
				})
			})
		}
	}
}

func TestLateAnswerToTheFirstSurveyIsAConflictAlsoAtAnOutdatedEndpoint(t *testing.T) {
	setup{config: Config{Endpoints: []string{"node:1", "node:2"}}}.simulate(t, func(e *exchange) {
		if e.members("node", e.node); e.node == 2 {
			e.delay(500 * ms)
			e.header.ClusterId = "other"
		}
	}, func(f *fake) {
		equal(f, f.inspectCode(), codes.OK)
		time.Sleep(time.Second)
		equal(f, f.inspectCode(), codes.FailedPrecondition)
	})
}

func TestAliasOrProxyIsNotOutdated(t *testing.T) {
	count := recordLog(t)
	// The proxy answers late as member 2, and as member 3 once that has left.
	setup{config: Config{Endpoints: []string{"node:1", "proxy:2"}}}.simulate(t, func(e *exchange) {
		behind := 2
		if e.at > 5*time.Second {
			behind = 3
		}
		if e.members("node", 1, behind); e.node == 2 {
			e.delay(300 * ms)
			e.header.NodeId = uint64(behind)
		}
	}, func(f *fake) {
		f.wantError(f.run(workFor(90*time.Second)), nil)
		f.wantNodes("node:1 proxy:2 node:3")
	})
	equal(t, count("the endpoints are outdated"), 0)
}

func TestProxyOrTheSettingKeepsTheClientAtItsEndpoints(t *testing.T) {
	for host, isFixed := range map[string]bool{"behind-proxy": false, "node": true} {
		setup{config: Config{Endpoints: []string{"node:1"}, FixedEndpoints: isFixed}}.simulate(t, func(e *exchange) {
			e.members(host, 1, 2, 3)
			e.header.Leader.Address = host + ":2"
		}, func(f *fake) {
			f.wantError(f.run(workFor(3*time.Minute)), nil)
			equal(f, len(f.calls("Status")), 1)
			equal(f, f.dials.Load(), 1)
		})
	}
}

func TestMembersAreReadEachMinuteOnlyWhileTheClientIsInUse(t *testing.T) {
	firstNodeOnly.simulate(t, func(e *exchange) { e.members("node", 1) }, func(f *fake) {
		f.wantError(f.run(workFor(190*time.Second), WithTTL(time.Hour)), nil)
		time.Sleep(time.Hour)
		equal(f, len(f.calls("Status")), 4)
	})
}

func TestLearnedAddressOfAnotherClusterGetsOnlyChecks(t *testing.T) {
	firstNodeOnly.simulate(t, func(e *exchange) {
		e.members("node", 1, 2, 4)
		if e.header.Leader.Address = "node:2"; e.node == 2 {
			e.header.ClusterId = "other"
		}
	}, func(f *fake) {
		f.wantError(f.run(workFor(30*time.Second)), nil)
		f.wantNodes("node:1")
		atOther := func(method string) int {
			return len(slices.DeleteFunc(f.calls(method), func(e *exchange) bool { return e.node != 2 }))
		}
		equal(f, atOther("Renew"), 0)
		between(f, atOther("Status"), 2, 7)
	})
}

func TestLearnedAddressThatPassesToAnotherClusterIsNoConflict(t *testing.T) {
	for _, asOther := range []func(*exchange){
		func(e *exchange) { e.header.ClusterId = "other" },
		func(e *exchange) { e.fail(codes.Unauthenticated, nil) },
	} {
		firstNodeOnly.simulate(t, func(e *exchange) {
			e.members("node", 1, 2)
			if e.header.Leader.Address = "node:2"; e.node == 2 && e.at > 10*time.Second {
				asOther(e)
			}
		}, func(f *fake) {
			f.wantError(f.run(workFor(8500*ms)), nil) // A renewal that meets the end would use up the check.
			equal(f, f.last("Release").node, 2)
			time.Sleep(2 * time.Second)
			f.inspectCode()
			time.Sleep(time.Second)
			f.wantNodes("node:1")
			_, verified, _ := f.cluster.state()
			equal(f, verified, true)
			f.wantError(f.run(noWork), nil)
		})
	}
}

func TestLearnedNodeKeepsTheClusterWhenAnotherTakesTheEndpoint(t *testing.T) {
	firstNodeOnly.simulate(t, func(e *exchange) {
		if e.members("node", 1, 2); e.node == 1 && e.at > 5*time.Second {
			e.header.ClusterId = "other"
		}
	}, func(f *fake) {
		f.wantError(f.run(workFor(time.Minute)), nil)
		equal(f, f.last("Release").node, 2)
	})
}

func TestFollowingTheMembersIsSetByAVariable(t *testing.T) {
	for text, want := range map[string]bool{"": false, "1": false, " False ": true, "0": true} {
		t.Setenv("FENCEPOST_FOLLOW_MEMBERS", text)
		config, err := ConfigFromEnv()
		equal(t, err, nil)
		equal(t, config.FixedEndpoints, want)
	}
	t.Setenv("FENCEPOST_FOLLOW_MEMBERS", "no")
	_, err := FromEnv()
	wantInvalid(t, err, "FENCEPOST_FOLLOW_MEMBERS")
}
