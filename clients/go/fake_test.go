package fencepost

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	pb "fencepost.invalid/fencepost/fencepostv1"
)

const (
	ms        = time.Millisecond
	testTTL   = 3 * time.Second
	testToken = 1<<53 + 1
)

// An exchange is one call at a fake node. A script may change its result, which is a success.
type exchange struct {
	ctx     context.Context
	node    int
	stream  int // the number of its stream, or 0 for a single call
	method  string
	number  int // among the calls of this method, from 1
	at      time.Duration
	request any

	header   *pb.ResponseHeader
	response proto.Message
	err      error
}

func (e *exchange) is(method string, number int) bool {
	return e.method == method && e.number == number
}
func (e *exchange) acquire() *pb.AcquireRequest { return e.request.(*pb.AcquireRequest) }
func (e *exchange) granted() *pb.Granted        { return e.response.(*pb.AcquireResponse).GetGranted() }

func (e *exchange) grantFromQueue() {
	granted := e.granted()
	granted.AfterWait, granted.LeaseMs = true, min(granted.LeaseMs, 2000)
}

func (e *exchange) delay(duration time.Duration) {
	sleep(e.ctx, duration)
	e.err = status.FromContextError(e.ctx.Err()).Err()
}

func (e *exchange) hang() { e.delay(100 * time.Hour) }

func (e *exchange) fail(code codes.Code, metadata map[string]string) { e.failFor("", code, metadata) }

func (e *exchange) failFor(reason string, code codes.Code, metadata map[string]string) {
	s, _ := status.New(code, "scripted").WithDetails(&errdetails.ErrorInfo{Domain: "fencepost", Reason: reason, Metadata: metadata})
	e.err = s.Err()
}

// fake is a client with three scripted nodes.
type fake struct {
	*testing.T
	*Client
	start     time.Time
	suspended atomic.Int64
	script    func(*exchange)
	dials     atomic.Int64
	forgotten atomic.Int64 // connections up to this number lose all bytes
	broken    atomic.Int64 // so does the connection with this number
	closes    atomic.Int64 // how many connections the client has closed

	logMu     sync.Mutex
	log       []*exchange
	counts    map[string]int
	streamLog []*fakeStream
}

type setup struct {
	config Config
	server []grpc.ServerOption
	lookup lookupFunc // nil gives every name the address of node 1
	isOff  func(node int) bool
	// onStream sees each new stream, and may refuse it.
	onStream func(*fakeStream) error
	// latency is the time of a round trip. A handshake takes two.
	latency func() time.Duration
}

// A link is the client's end of a connection.
type link struct {
	net.Conn
	isForgotten func() bool
	latency     func() time.Duration
	delivered   chan struct{} // closed after the last delayed write
	onClose     func()
}

func (l *link) Close() error {
	l.onClose()
	return l.Conn.Close()
}

func (l *link) Write(data []byte) (int, error) {
	if l.isForgotten() {
		return len(data), nil
	}
	if l.latency() == 0 {
		return l.Conn.Write(data)
	}
	earlier, delivered, data := l.delivered, make(chan struct{}), slices.Clone(data)
	l.delivered = delivered
	time.AfterFunc(l.latency(), func() {
		if earlier != nil {
			<-earlier
		}
		l.Conn.Write(data)
		close(delivered)
	})
	return len(data), nil
}

func (l *link) Read(buffer []byte) (int, error) {
	for {
		if count, err := l.Conn.Read(buffer); err != nil || !l.isForgotten() {
			return count, err
		}
	}
}

// addressesOf returns the IP addresses at which nodes have port 1. Above 3, connections are refused.
func addressesOf(nodes ...int) (ips []string) {
	for _, node := range nodes {
		ips = append(ips, fmt.Sprint("192.0.2.", node))
	}
	return ips
}

func simulate(t *testing.T, script func(*exchange), test func(*fake)) {
	setup{}.simulate(t, script, test)
}

// simulate runs a test in simulated time, so that it can assert exact times.
func (s setup) simulate(t *testing.T, script func(*exchange), test func(*fake)) {
	synctest.Test(t, func(t *testing.T) { s.run(t, script, test) })
}

// run starts the nodes and a client for a test.
func (s setup) run(t *testing.T, script func(*exchange), test func(*fake)) {
	f := &fake{T: t, start: time.Now(), script: script, counts: map[string]int{}}
	if s.config.Endpoints == nil {
		s.config.Endpoints = []string{"node:1", "node:2", "node:3"}
	}
	if s.lookup == nil {
		s.lookup = func(context.Context, string) ([]string, error) { return addressesOf(1), nil }
	}
	if s.latency == nil {
		s.latency = func() time.Duration { return 0 }
	}
	var listeners [3]*bufconn.Listener
	for i := range listeners {
		listeners[i] = bufconn.Listen(1 << 18)
		server := grpc.NewServer(append(s.server, grpc.UnaryInterceptor(f.serve(i+1)))...)
		pb.RegisterIssuerServer(server, fakeIssuer{fake: f, node: i + 1, onStream: s.onStream})
		pb.RegisterClusterServer(server, pb.UnimplementedClusterServer{})
		pb.RegisterGuardServer(server, pb.UnimplementedGuardServer{})
		pb.RegisterTicketsServer(server, pb.UnimplementedTicketsServer{})
		go server.Serve(listeners[i])
		defer server.Stop()
	}
	now := func() time.Duration { return f.elapsed() + time.Duration(f.suspended.Load()) }
	var err error
	f.Client, err = newClient(s.config, environment{now: now, lookup: s.lookup, dial: func(ctx context.Context, address string) (net.Conn, error) {
		target := netip.MustParseAddrPort(address)
		node := int(target.Addr().As4()[3]) * int(target.Port())
		switch {
		case node > len(listeners):
			return nil, errors.New("connection refused")
		case s.isOff != nil && s.isOff(node):
			<-ctx.Done()
			return nil, ctx.Err()
		}
		number := f.dials.Add(1)
		sleep(ctx, 2*s.latency())
		conn, err := listeners[node-1].DialContext(ctx)
		return &link{conn, func() bool { return number <= f.forgotten.Load() || number == f.broken.Load() }, s.latency, nil, sync.OnceFunc(func() { f.closes.Add(1) })}, err
	}})
	f.wantError(err, nil)
	defer time.Sleep(time.Minute) // Lets gRPC's goroutines end.
	defer f.Close()
	test(f)
}

func (f *fake) serve(node int) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, request any, info *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
		method := info.FullMethod[strings.LastIndex(info.FullMethod, "/")+1:]
		e := &exchange{ctx: ctx, node: node, method: method, request: request}
		f.answer(e)
		return e.response, e.err
	}
}

func (f *fake) answer(e *exchange) {
	e.at, e.response = f.elapsed(), success(e.request)
	f.logMu.Lock()
	f.counts[e.method]++
	e.number = f.counts[e.method]
	f.log = append(f.log, e)
	e.header = &pb.ResponseHeader{ClusterId: "old", Issuer: "test", AppliedIndex: uint64(len(f.log)), Leader: &pb.Leader{Address: "node:1"}}
	f.logMu.Unlock()
	if f.script != nil {
		f.script(e)
	}
	setField(e.response, "header", e.header)
}

func success(request any) proto.Message {
	switch request := request.(type) {
	case *pb.AcquireRequest:
		granted := &pb.Granted{Token: &pb.Token{Value: testToken}, LeaseMs: request.TtlMs}
		return &pb.AcquireResponse{Outcome: &pb.AcquireResponse_Granted{Granted: granted}}
	case *pb.ResumeRequest:
		granted := &pb.Granted{Token: &pb.Token{Value: request.Token + 1}, LeaseMs: request.TtlMs}
		return &pb.ResumeResponse{Outcome: &pb.ResumeResponse_Granted{Granted: granted}}
	case *pb.RenewRequest:
		result := &pb.RenewResponse{}
		for range request.Items {
			renewed := &pb.Renewed{LeaseMs: toMillis(testTTL)}
			result.Outcomes = append(result.Outcomes, &pb.RenewOutcome{Outcome: &pb.RenewOutcome_Renewed{Renewed: renewed}})
		}
		return result
	case *pb.ReleaseRequest:
		return &pb.ReleaseResponse{}
	case *pb.WithdrawRequest:
		return &pb.WithdrawResponse{}
	case *pb.InspectRequest:
		return &pb.InspectResponse{}
	case *pb.AdmitRequest:
		return &pb.AdmitResponse{Outcome: &pb.AdmitResponse_Admitted{Admitted: &pb.Admitted{}}}
	case *pb.ListRequest:
		return &pb.ListResponse{}
	}
	return &pb.StatusResponse{InTouch: true}
}

func leftQueue(how pb.LeftHow) proto.Message {
	return &pb.AcquireResponse{Outcome: &pb.AcquireResponse_Left{Left: &pb.Left{How: how}}}
}

func renewalEnded(how pb.EndedHow) proto.Message {
	return &pb.RenewResponse{Outcomes: []*pb.RenewOutcome{{Outcome: &pb.RenewOutcome_Ended{Ended: &pb.Ended{How: how}}}}}
}

// on limits a script to one method.
func on(method string, script func(*exchange)) func(*exchange) {
	return func(e *exchange) {
		if e.method == method {
			script(e)
		}
	}
}

// forget acts as a NAT that drops all open connections.
func (f *fake) forget() { f.forgotten.Store(f.dials.Load()) }

func (f *fake) elapsed() time.Duration { return time.Since(f.start) }

func (f *fake) run(work func(context.Context, *Lease) error, options ...Option) error {
	return f.Hold(context.Background(), "r", work, append([]Option{WithTTL(testTTL)}, options...)...)
}

func noWork(context.Context, *Lease) error { return nil }

func workFor(duration time.Duration) func(context.Context, *Lease) error {
	return func(ctx context.Context, _ *Lease) error {
		sleep(ctx, duration)
		return nil
	}
}

func (f *fake) mustNotRun(context.Context, *Lease) error {
	f.Error("the work ran")
	return nil
}

func (f *fake) calls(method string) (calls []*exchange) {
	f.logMu.Lock()
	defer f.logMu.Unlock()
	for _, e := range f.log {
		if e.method == method {
			calls = append(calls, e)
		}
	}
	return calls
}

// wantCalls compares the methods other than Status, each followed by the number of its node.
func (f *fake) wantCalls(want string) {
	f.Helper()
	f.logMu.Lock()
	defer f.logMu.Unlock()
	var calls []string
	for _, e := range f.log {
		if e.method != "Status" {
			calls = append(calls, fmt.Sprint(e.method, e.node))
		}
	}
	equal(f, strings.Join(calls, " "), want)
}

func (f *fake) wantError(err, want error) {
	f.Helper()
	if !errors.Is(err, want) {
		f.Errorf("got the error %v, want %v", err, want)
	}
}

func (f *fake) wantText(err error, want string) {
	f.Helper()
	if !strings.Contains(fmt.Sprint(err), want) {
		f.Errorf("got the error %v, want one with %q", err, want)
	}
}

func equal[T comparable](t testing.TB, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func between[T int | time.Duration](t testing.TB, got, low, high T) {
	t.Helper()
	if got < low || got > high {
		t.Errorf("got %v, want %v to %v", got, low, high)
	}
}
