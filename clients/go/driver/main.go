// The driver lets the conformance suite and the benchmarks control the client. It reads commands
// and writes events, one JSON object a line.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"fencepost.invalid/fencepost"
	"fencepost.invalid/fencepost/fenceposttest"
	"fencepost.invalid/fencepost/guard"
)

type command struct {
	Op, ID, Resource, Prefix string
	Ticket, Endpoints        string
	ClusterID                string `json:"cluster_id"`
	FollowMembers            *bool  `json:"follow_members"`
	SingleCalls              bool   `json:"single_calls"`
	Events                   bool
	Owner                    *string
	Resources                []string
	Count, Holders, Slots    int
	Shared, Failed, Handle   bool
	KeepAfterFailure         bool    `json:"keep_after_failure"`
	ReleaseOnMarkFailed      bool    `json:"release_on_mark_failed"`
	IgnoresClose             bool    `json:"ignores_close"`
	TTL                      *millis `json:"ttl_ms"`
	Wait                     millis  `json:"wait_ms"`
	AtLeast                  millis  `json:"at_least_ms"`
	AtMost                   millis  `json:"at_most_ms"`
	Duration                 millis  `json:"duration_ms"`
	Keep                     millis  `json:"keep_ms"`
	Timeout                  millis  `json:"timeout_ms"`
	Notice                   millis  `json:"notice_ms"`
}

type millis int64

func (m millis) duration() time.Duration { return time.Duration(m) * time.Millisecond }

func (c command) options() []fencepost.Option {
	options := []fencepost.Option{
		fencepost.WithWait(c.Wait.duration()),
		fencepost.WithAtLeast(c.AtLeast.duration()),
		fencepost.WithAtMost(c.AtMost.duration()),
		fencepost.WithTimeout(c.Timeout.duration()),
	}
	if c.TTL != nil {
		options = append(options, fencepost.WithTTL(c.TTL.duration()))
	}
	if c.KeepAfterFailure {
		options = append(options, fencepost.WithKeepAfterFailure())
	}
	if c.ReleaseOnMarkFailed {
		options = append(options, fencepost.WithReleaseOnMarkFailed())
	}
	if c.Owner != nil {
		options = append(options, fencepost.WithOwner(*c.Owner))
	}
	return options
}

type fields map[string]any

var output = log.New(os.Stdout, "", 0)

func (c command) emit(event string, f fields) {
	f["event"], f["id"] = event, c.ID
	line, err := json.Marshal(f)
	if err != nil {
		log.Fatal(err)
	}
	output.Print(string(line))
}

func (c command) fail(err error) {
	f := fields{"message": err.Error(), "temporary": fencepost.IsTemporary(err)}
	if refusal, ok := errors.AsType[*fencepost.TicketRefusedError](err); ok {
		f["reason"] = refusal.Reason
		c.emit("refused", f)
		return
	}
	f["kind"], f["effect"] = "failed", false
	if invalid, ok := errors.AsType[*fencepost.InvalidError](err); ok {
		f["kind"], f["field"] = "invalid", invalid.Field
	} else if call, ok := errors.AsType[*fencepost.CallError](err); ok {
		f["code"], f["effect"] = int(call.GRPCStatus().Code()), call.CanHaveHadEffect()
	} else if errors.Is(err, fencepost.ErrClosed) {
		f["kind"] = "closed"
	} else if errors.Is(err, fencepost.ErrLost) {
		f["kind"] = "lost"
	}
	c.emit("error", f)
}

// A heldLock is a lease or an exclusive lease.
type heldLock interface {
	Check() error
	Remaining() time.Duration
	RunningOut(notice time.Duration) (<-chan struct{}, error)
	MoveAtMost(atMost time.Duration) error
}

// A job is a command that runs until it is released or cancelled.
type job struct {
	command
	cancelled, released context.Context
	cancel, release     context.CancelFunc
	fails               atomic.Bool // its work ends with an error

	mu     sync.Mutex
	leases []heldLock
	held   context.Context // that of the work
}

func newJob(c command) *job {
	j := &job{command: c}
	j.cancelled, j.cancel = context.WithCancel(context.Background())
	j.released, j.release = context.WithCancel(j.cancelled)
	return j
}

func (j *job) run(client *fencepost.Client) {
	var err error
	switch j.Op {
	case "hold":
		if j.Handle {
			err = j.workWithHandle(client.Lock(j.cancelled, j.Resource, j.options()...))
		} else {
			err = client.Hold(j.cancelled, j.Resource, j.work, j.options()...)
		}
	case "elect":
		err = client.Lead(j.cancelled, j.Resource, j.work, j.options()...)
	case "hold_slot":
		err = client.HoldSlot(j.cancelled, j.Resource, j.Slots, j.work, j.options()...)
	case "hold_all":
		err = client.HoldAll(j.cancelled, j.Resources, j.workWithAll, j.options()...)
	case "hold_shared":
		err = client.HoldShared(j.cancelled, j.Resource, j.work, j.options()...)
	case "hold_exclusive":
		err = client.HoldExclusive(j.cancelled, j.Resource, j.workAlone, j.options()...)
	case "resume":
		if j.Handle {
			err = j.workWithHandle(client.ResumeLock(j.cancelled, j.Ticket, j.options()...))
		} else {
			err = client.Resume(j.cancelled, j.Ticket, j.work, j.options()...)
		}
	case "hold_many":
		err = j.holdMany(client)
	case "follow":
		err = j.follow(client)
	}
	switch {
	case errors.Is(err, context.Canceled):
		j.emit("cancelled", fields{})
	case err == nil || len(j.leases) >= max(j.Count, 1):
		f := fields{"lost": false}
		if loss := lossIn(err); loss != nil {
			f["lost"], f["reason"] = true, loss.Reason
		}
		j.emit("released", f)
	case errors.Is(err, fencepost.ErrNotAcquired) && j.Op != "hold_many":
		j.emit("not_acquired", fields{"message": err.Error(), "temporary": fencepost.IsTemporary(err)})
	default:
		j.fail(err)
	}
}

func (j *job) holdMany(client *fencepost.Client) error {
	return forEach(j.Prefix, j.Count, func(resource string) error {
		defer j.release()
		return client.Hold(j.cancelled, resource, j.work, j.options()...)
	})
}

func (j *job) follow(client *fencepost.Client) error {
	for current, err := range client.Holders(j.cancelled, j.Resource) {
		if err != nil {
			return err
		}
		j.emit("holder", holderFields(current.Holder, current.Token))
	}
	return nil
}

func holderFields(holder string, token int64) fields {
	if token == 0 {
		return fields{"token": nil, "holder": nil}
	}
	return fields{"token": strconv.FormatInt(token, 10), "holder": holder}
}

func (j *job) work(ctx context.Context, lease *fencepost.Lease) error {
	j.announce(ctx, lease)
	return j.keep(ctx)
}

// workWithHandle takes the results of Lock or ResumeLock. It reports no loss as a failure, because the client must notice that.
func (j *job) workWithHandle(handle *fencepost.Handle, err error) error {
	if err != nil {
		return err
	}
	if err = j.work(handle.Context(), handle.Lease); err != nil && lossIn(err) == nil {
		handle.MarkFailed()
	}
	return errors.Join(err, handle.Unlock(j.cancelled))
}

func (j *job) workWithAll(ctx context.Context, group *fencepost.Group) error {
	var leases []heldLock
	for _, lease := range group.Leases() {
		leases = append(leases, lease)
	}
	j.announceAll(ctx, group, leases...)
	return j.keep(ctx)
}

func (j *job) workAlone(ctx context.Context, lease *fencepost.ExclusiveLease) error {
	j.announceAll(ctx, lease, lease)
	return j.keep(ctx)
}

func (j *job) announceAll(held context.Context, fence guard.Fence, leases ...heldLock) {
	j.mu.Lock()
	j.leases, j.held = leases, held
	j.mu.Unlock()
	var pairs []fields
	for _, s := range fence.Sequencers() {
		pairs = append(pairs, fields{"resource": s.Resource, "token": strconv.FormatInt(s.Token, 10)})
	}
	j.emit("held_all", fields{"leases": pairs})
}

// keep reports a loss, and returns after a release or a cancellation, or when the client closes.
func (j *job) keep(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-j.released.Done():
	}
	if loss := lossIn(context.Cause(ctx)); loss != nil {
		j.emit("lost", fields{"reason": loss.Reason, "message": loss.Error()})
		if loss.Reason == fencepost.LossClosed && !j.IgnoresClose {
			return loss
		}
	}
	if <-j.released.Done(); j.fails.Load() {
		return errors.New("the work fails on purpose")
	}
	return j.cancelled.Err()
}

func lossIn(err error) (loss *fencepost.LostError) {
	errors.As(err, &loss)
	return loss
}

func (j *job) announce(held context.Context, lease *fencepost.Lease) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.leases, j.held = append(j.leases, lease), held
	if j.Op != "hold_many" {
		headers := fields{}
		for name, values := range lease.Header() {
			headers[name] = values[0]
		}
		j.emit("held", fields{
			"resource": lease.Resource(),
			"token":    strconv.FormatInt(lease.Token(), 10),
			"holder":   lease.Holder(),
			"headers":  headers,
		})
	} else if len(j.leases) == j.Count {
		j.emit("held_many", fields{})
	}
}

func (j *job) check() {
	j.mu.Lock()
	defer j.mu.Unlock()
	ok := len(j.leases) > 0
	var remaining time.Duration
	if ok {
		remaining = j.leases[0].Remaining()
	}
	for _, lease := range j.leases {
		ok = ok && lease.Check() == nil
	}
	j.emit("checked", fields{"ok": ok, "remaining_ms": remaining.Milliseconds()})
}

func (j *job) watchRunningOut(notice millis) {
	lease := j.firstLease()
	runningOut, err := lease.RunningOut(notice.duration())
	if j.reply("watching", fields{}, err); err != nil {
		return
	}
	<-runningOut
	// The channel is also closed after a release or a detach, where other languages run no callback.
	if loss := lossIn(lease.Check()); loss == nil || loss.Reason != fencepost.LossReleased || j.isLost() {
		j.emit("running_out", fields{})
	}
}

func (j *job) isLost() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return errors.Is(context.Cause(j.held), fencepost.ErrLost)
}

func (j *job) firstLease() heldLock {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.leases[0]
}

func (j *job) detach(keep millis) {
	lease, ok := j.firstLease().(*fencepost.Lease)
	if !ok { // An application would not compile.
		j.fail(&fencepost.InvalidError{Field: "lease", Reason: "an exclusive lease has no Detach, because a new token would lose its position in the order"})
		return
	}
	ticket, err := lease.Detach(j.cancelled, keep.duration())
	j.reply("detached", fields{"ticket": ticket}, err)
}

func (c command) releaseTicket(client *fencepost.Client) {
	ok, err := client.ReleaseTicket(context.Background(), c.Ticket)
	c.reply("ticket_released", fields{"ok": ok}, err)
}

func (c command) renewTicket(client *fencepost.Client) {
	c.reply("ticket_renewed", fields{}, client.RenewTicket(context.Background(), c.Ticket))
}

func (c command) ticketOf(client *fencepost.Client) {
	ticket, err := client.TicketOf(context.Background(), c.Resource, *c.Owner)
	f := fields{"ticket": nil}
	if ticket != "" {
		f["ticket"] = ticket
	}
	c.reply("ticket_found", f, err)
}

// reply emits the event, or the error if there is one.
func (c command) reply(event string, f fields, err error) {
	if err != nil {
		c.fail(err)
	} else {
		c.emit(event, f)
	}
}

// forEach runs f for all resources concurrently, and returns one of the errors.
func forEach(prefix string, count int, f func(resource string) error) error {
	var group sync.WaitGroup
	errs := make([]error, count)
	for i := range count {
		group.Go(func() {
			errs[i] = f(prefix + strconv.Itoa(i))
		})
	}
	group.Wait()
	return cmp.Or(errs...)
}

func (c command) inspect(client *fencepost.Client) {
	state, err := client.Inspect(context.Background(), c.Resource)
	if err != nil {
		c.fail(err)
		return
	}
	f := holderFields(state.Holder, state.Token)
	f["waiters"] = state.Waiters
	c.emit("inspected", f)
}

func (c command) list(client *fencepost.Client) {
	grants := []fencepost.LiveGrant{}
	for grant, err := range client.List(context.Background(), c.Prefix) {
		if err != nil {
			c.fail(err)
			return
		}
		grants = append(grants, grant)
	}
	c.emit("listed", fields{"grants": grants})
}

// supersede takes a lock over, with a ticket that it builds from the holder's grant.
func (c command) supersede(client *fencepost.Client) {
	state, err := client.Inspect(context.Background(), c.Resource)
	if err != nil {
		c.fail(err)
		return
	}
	f := holderFields(state.Holder, state.Token)
	f["resource"], f["issuer"] = c.Resource, "memory"
	ticket, _ := json.Marshal(f) // Strings can always be encoded.
	handle, err := client.ResumeLock(context.Background(), string(ticket))
	if err != nil {
		c.fail(err)
		return
	}
	c.emit("occupied", fields{"token": strconv.FormatInt(handle.Token(), 10)})
}

func (c command) cycle(client *fencepost.Client) {
	var count atomic.Int64
	start, wait := time.Now(), fencepost.WithWait(c.Wait.duration())
	err := forEach(c.Prefix, c.Holders, func(resource string) (err error) {
		if c.Shared {
			resource = c.Prefix
		}
		for err == nil && time.Since(start) < c.Duration.duration() {
			err = client.Hold(context.Background(), resource, func(context.Context, *fencepost.Lease) error {
				count.Add(1)
				return nil
			}, wait)
		}
		return err
	})
	if err != nil {
		c.fail(err)
		return
	}
	c.emit("cycled", fields{"count": count.Load(), "elapsed_ms": time.Since(start).Milliseconds()})
}

func (c command) connect() *fencepost.Client {
	config := fencepost.Config{
		Endpoints:      strings.Split(c.Endpoints, ","),
		Timeout:        c.Timeout.duration(),
		ClusterID:      c.ClusterID,
		FixedEndpoints: c.FollowMembers != nil && !*c.FollowMembers,
		SingleCalls:    c.SingleCalls,
	}
	if c.Events {
		config.Listener = c.printEvent
	}
	client, err := fencepost.New(config)
	if err != nil {
		log.Fatal(err)
	}
	c.emit("connected", fields{})
	return client
}

func (c command) printEvent(e fencepost.Event) {
	c.emit("heard", fields{
		"kind":        e.Kind,
		"resource":    e.Resource,
		"token":       holderFields("", e.Token)["token"],
		"duration_ms": e.Duration.Milliseconds(),
		"ttl_ms":      e.TTL.Milliseconds(),
		"node":        e.Node,
		"reason":      e.Reason,
		"error":       e.Error != nil,
	})
}

func stuckListener() func(fencepost.Event) {
	var first sync.Once
	return func(fencepost.Event) {
		first.Do(func() { panic("the listener is broken") })
		select {}
	}
}

func main() {
	inMemory := flag.Bool("memory", false, "use a MemoryCluster")
	events := flag.Bool("events", false, "print what a listener receives")
	stuck := flag.Bool("stuck-listener", false, "use a listener that panics once and then blocks")
	flag.Parse()
	config, err := fencepost.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	if *events {
		config.Listener = command{ID: "listener"}.printEvent
	} else if *stuck {
		config.Listener = stuckListener()
	}
	memory, newClient := fenceposttest.NewIsolatedCluster(), fencepost.New
	if *inMemory {
		newClient = memory.NewClient
	}
	client, err := newClient(config)
	if err != nil {
		log.Fatal(err)
	}
	observer := memory.Client()
	defer func() { client.Close() }()
	output.Print(`{"event":"ready"}`)

	jobs := map[string]*job{}
	for input := json.NewDecoder(os.Stdin); ; {
		var c command
		if err := input.Decode(&c); err == io.EOF {
			for _, j := range jobs {
				j.release()
			}
			return
		} else if err != nil {
			log.Fatal(err)
		}
		switch c.Op {
		case "hold", "elect", "hold_slot", "hold_all", "hold_shared", "hold_exclusive", "hold_many", "resume", "follow":
			jobs[c.ID] = newJob(c)
			go jobs[c.ID].run(client)
		case "connect":
			client = c.connect()
		case "check":
			jobs[c.ID].check()
		case "running_out":
			go jobs[c.ID].watchRunningOut(c.Notice)
		case "detach":
			go jobs[c.ID].detach(c.Keep)
		case "release_ticket":
			go c.releaseTicket(client)
		case "renew_ticket":
			go c.renewTicket(client)
		case "ticket_of":
			go c.ticketOf(client)
		case "move_at_most":
			c.reply("moved", fields{}, jobs[c.ID].firstLease().MoveAtMost(c.AtMost.duration()))
		case "release":
			jobs[c.ID].fails.Store(c.Failed)
			jobs[c.ID].release()
		case "cancel":
			jobs[c.ID].cancel()
		case "inspect":
			go c.inspect(client)
		case "list":
			go c.list(client)
		case "occupy":
			c.emit("occupied", fields{"token": strconv.FormatInt(memory.Occupy(c.Resource), 10)})
		case "supersede":
			c.supersede(observer)
		case "revoke":
			memory.Revoke(c.Resource)
			c.emit("revoked", fields{})
		case "stop_cluster", "start_cluster":
			memory.SetAvailable(c.Op == "start_cluster")
			c.emit("switched", fields{})
		case "observe":
			go c.inspect(observer)
		case "cycle":
			go c.cycle(client)
		case "close":
			go func() {
				client.Close()
				c.emit("closed", fields{})
			}()
		default:
			log.Fatalf("unknown op %q", c.Op)
		}
	}
}
