package link_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/network/rawconn"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// stepHooks is a log handler that interrupts a live switch once after a step.
type stepHooks struct{ byStep sync.Map }

func (h *stepHooks) after(step string, do func())             { h.byStep.Store(step, do) }
func (h *stepHooks) Enabled(context.Context, slog.Level) bool { return true }
func (h *stepHooks) WithAttrs([]slog.Attr) slog.Handler       { return h }
func (h *stepHooks) WithGroup(string) slog.Handler            { return h }

func (h *stepHooks) Handle(_ context.Context, r slog.Record) error {
	for a := range r.Attrs {
		if a.Key != "step" {
			continue
		}
		if do, ok := h.byStep.LoadAndDelete(a.Value.String()); ok {
			do.(func())()
		}
	}
	return nil
}

func startForwarding(source *cluster, o embedded.Options) (*cluster, *stepHooks) {
	hooks := &stepHooks{}
	o.Logger = slog.New(hooks)
	c := startWith(source.t, o)
	_, err := c.command(operations.LinkRequest{Op: "create", Mode: "forwarding", Source: source.access(), Settings: operations.LinkSettings{Replicas: int16(o.Nodes)}})
	must(c.t, err)
	return c, hooks
}

// connect opens a client's connection to the first node, which does not retry or choose versions.
func (c *cluster) connect() *rawconn.Conn {
	nc, err := net.Dial("tcp", c.Node(1).Addr())
	must(c.t, err)
	must(c.t, nc.SetDeadline(time.Now().Add(timeout)))
	c.t.Cleanup(func() { _ = nc.Close() })
	return rawconn.New(nc, nc, rawconn.Options{ClientID: "application", MaxResponseBytes: 1 << 20})
}

func send[R kmsg.Response](c *cluster, req kmsg.Request) R {
	c.t.Helper()
	resp := req.ResponseKind()
	must(c.t, c.connect().RoundTrip(req, resp))
	return resp.(R)
}

// keepWriting writes until stop is called, and once more. stop returns the acknowledged records.
func (c *cluster) keepWriting(producer *kgo.Client) (stop func() string) {
	c.produce(producer, "k=0")
	written, ctx := []string{"k=0"}, c.context()
	var stopped atomic.Bool
	ended := make(chan error, 1)
	go func() {
		var err error
		for last := false; !last && err == nil; <-time.After(2 * time.Millisecond) {
			last = stopped.Load()
			value := fmt.Sprint(len(written))
			written = append(written, "k="+value)
			err = producer.ProduceSync(ctx, kgo.KeyStringRecord("k", value)).FirstErr()
		}
		ended <- err
	}()
	return func() string {
		stopped.Store(true)
		must(c.t, <-ended)
		return strings.Join(written, " ")
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

func TestLiveSwitchRepeatsNoWriteWithoutIdempotence(t *testing.T) {
	t.Parallel()
	standby, _ := startForwarding(startSource(t), embedded.Options{})
	stop := standby.keepWriting(standby.client(kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck())))
	standby.switchover()
	standby.awaitLog(stop())
}

func joinRequest(member string) *kmsg.JoinGroupRequest {
	return &kmsg.JoinGroupRequest{
		Version: 3, Group: "readers", MemberID: member, SessionTimeoutMillis: 300_000, RebalanceTimeoutMillis: 300_000,
		ProtocolType: "test", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "any"}},
	}
}

// joinAlone returns the heartbeat of the group's only member.
func (c *cluster) joinAlone() *kmsg.HeartbeatRequest {
	var joined *kmsg.JoinGroupResponse
	testwait.NoError(c.t, func() error {
		send[kmsg.Response](c, &kmsg.FindCoordinatorRequest{CoordinatorKey: "readers"})
		joined = send[*kmsg.JoinGroupResponse](c, joinRequest(""))
		return kerr.ErrorForCode(joined.ErrorCode)
	})
	synced := send[*kmsg.SyncGroupResponse](c, &kmsg.SyncGroupRequest{Group: "readers", Generation: joined.Generation, MemberID: joined.MemberID})
	must(c.t, kerr.ErrorForCode(synced.ErrorCode))
	return &kmsg.HeartbeatRequest{Group: "readers", Generation: joined.Generation, MemberID: joined.MemberID}
}

func (c *cluster) awaitHeartbeat(req *kmsg.HeartbeatRequest, want error) {
	c.t.Helper()
	testwait.NoError(c.t, func() error { return equal(kerr.ErrorForCode(send[*kmsg.HeartbeatResponse](c, req).ErrorCode), want) })
}

func TestLiveSwitchKeepsTransactionsAndMembers(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	standby, _ := startForwarding(source, embedded.Options{})
	writer := standby.beginTransaction("a=before")
	admin := kadm.NewClient(standby.client())
	testwait.NoError(t, func() error { return admin.CommitAllOffsets(t.Context(), "other", offsetAt(1)) })
	heartbeat := source.joinAlone()
	_, err := standby.commandWhenReady(operations.LinkRequest{Op: "switch"})
	wantError(t, err, "group readers has members that use the source directly")
	standby.awaitHeartbeat(heartbeat, nil)

	standby.switchover()
	standby.produce(writer, "b=after")
	must(t, writer.EndTransaction(standby.context(), kgo.TryCommit))
	standby.awaitCommitted("a=before b=after")
	standby.awaitHeartbeat(heartbeat, nil)
	standby.awaitOffset("other", 1)
	source.awaitLog("a=before")

	source.beginTransaction("") // aborts the source's copy, which is no late write
	source.awaitLog("a=before MARKER")
	_, err = standby.commandWhenReady(operations.LinkRequest{Op: "delete"})
	must(t, err)
}

func TestLiveSwitchFindsDirectProducers(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	standby, hooks := startForwarding(source, embedded.Options{})
	forwarded, direct := standby.client(kgo.DisableIdempotentWrite()), source.client(kgo.DisableIdempotentWrite())
	standby.produce(forwarded, "a=forwarded")
	hooks.after("sealed", func() { direct.ProduceSync(t.Context(), kgo.KeyStringRecord("b", "direct")) })
	_, err := standby.commandWhenReady(operations.LinkRequest{Op: "switch"})
	wantError(t, err, "events-0 has grown at the source during the switch")
	standby.produce(forwarded, "c=forwarded")
	standby.awaitLog("a=forwarded b=direct c=forwarded")
	source.commit("assigned", 1)
	standby.awaitSwitchRejected("for group assigned")
	standby.awaitSwitchRejected("topic events")

	hooks.after("verified", func() { direct.ProduceSync(t.Context(), kgo.KeyStringRecord("d", "late")) })
	_, err = standby.commandWhenReady(operations.LinkRequest{Op: "switch", Force: true})
	must(t, err)
	standby.produce(forwarded, "e=local")
	standby.awaitLog("a=forwarded b=direct c=forwarded e=local")
	_, err = standby.commandWhenReady(operations.LinkRequest{Op: "delete"})
	wantError(t, err, "events")
}

func TestLiveSwitchFindsWritesDuringThePause(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	standby, hooks := startForwarding(source, embedded.Options{})
	direct := source.client()
	hooks.after("paused", func() { direct.ProduceSync(t.Context(), kgo.KeyStringRecord("a", "direct")) })
	standby.awaitSwitchRejected("writes that this cluster did not forward")
}

func TestLiveSwitchObjectsToADirectTransactionUntilItEnds(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	standby, _ := startForwarding(source, embedded.Options{})
	writer := source.beginTransaction("a=direct")
	standby.awaitLog("a=direct")
	standby.whileDown(func() {}) // the node forgets the recent write
	standby.awaitSwitchRejected("not known to have been forwarded (transactional id writer)")
	described, err := standby.command(operations.LinkRequest{Op: "describe"})
	must(t, err)
	must(t, equal(strings.Contains(fmt.Sprint(described.Links[0].Switch), "transactional id writer"), true))
	must(t, writer.EndTransaction(source.context(), kgo.TryCommit))
	standby.switchover()
	standby.awaitCommitted("a=direct")
}

func TestLiveSwitchBlamesNoProducerForWritesBeforeAFailover(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	standby, _ := startForwarding(source, embedded.Options{})
	standby.whileDown(func() { source.produce(source.client(kgo.DisableIdempotentWrite()), "a=1") })
	standby.awaitLog("a=1")
	standby.awaitSwitchRejected("writes of unknown origin")
}

func TestPromotionReportsForwardedWritesThatWereNotCopied(t *testing.T) {
	t.Parallel()
	source, standby := startSource(t), startCluster(t, 1)
	_, err := standby.command(operations.LinkRequest{Op: "create", Mode: "forwarding", Source: source.access(), Settings: operations.LinkSettings{Bandwidth: 10_000}})
	must(t, err)
	producer := standby.client()
	standby.produce(producer, "a="+strings.Repeat("1", 900_000)) // the link then waits for its bandwidth
	standby.awaitLog("a=" + strings.Repeat("1", 900_000))
	standby.produce(producer, "b=2 c=3 d=4")
	resp, err := standby.command(operations.LinkRequest{Op: "promote", Force: true})
	must(t, err)
	if notes := strings.Join(resp.Notes, "\n"); !strings.Contains(notes, "lack at least 3 records") || !strings.Contains(notes, "events-0 lacks at least offsets 1 to 3") {
		t.Fatal(notes)
	}
}

func TestLiveSwitchDiscardsResponsesAfterTheSeal(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	standby, hooks := startForwarding(source, embedded.Options{})
	first := standby.joinAlone()
	second, direct := standby.connect(), source.connect()
	must(t, second.Send(joinRequest(""))) // waits for the first member
	standby.awaitHeartbeat(first, kerr.RebalanceInProgress)
	received := make(chan error, 1)
	hooks.after("verified", func() {
		err := direct.RoundTrip(joinRequest(first.MemberID), &kmsg.JoinGroupResponse{})
		if err == nil {
			_, err = second.Receive()
		}
		received <- err
	})
	_, err := standby.commandWhenReady(operations.LinkRequest{Op: "switch", Force: true})
	must(t, err)
	if err := <-received; !errors.Is(err, rawconn.ErrClosed) {
		t.Fatalf("got %v for a generation that only the source has, want a closed connection", err)
	}
}

func TestLiveSwitchSurvivesKillAtEachStep(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"paused", "drained", "sealed", "verified"} {
		for victim, node := range map[string]int{"command": 0, "driver": 1, "other node": 2} {
			t.Run(step+"/"+victim, func(t *testing.T) {
				t.Parallel()
				killDuringLiveSwitch(t, step, node)
			})
		}
	}
}

// killDuringLiveSwitch kills a node, or the command if node is 0.
func killDuringLiveSwitch(t *testing.T, step string, node int) {
	source := startSource(t)
	standby, hooks := startForwarding(source, embedded.Options{Nodes: 3})
	stop := standby.keepWriting(standby.client())
	ctx, cancel := context.WithCancel(standby.context())
	defer cancel()
	killed := make(chan struct{})
	hooks.after(step, func() {
		go func() {
			defer close(killed)
			if node > 0 {
				standby.Node(node).Kill()
			}
			cancel()
		}()
		select {
		case <-killed:
		case <-time.After(200 * time.Millisecond): // the end of a kill waits for this goroutine
		}
	})
	for hold := int64(1000); ctx.Err() == nil; hold = min(2*hold, 20_000) {
		_, err := operations.AskLink(ctx, operations.Target{Bootstrap: standby.Addrs()[:1], Timeout: timeout}, operations.LinkRequest{Op: "switch", Name: "link", MaxLag: 100_000, HoldMillis: hold})
		t.Log(err)
		if _, waiting := hooks.byStep.Load(step); !waiting {
			<-killed
		}
	}
	must(t, equal(ctx.Err(), context.Canceled))
	written := stop() // one of the clusters accepts writes without the node
	must(t, standby.Restart(standby.context()))
	standby.switchover()
	standby.produce(standby.client(), "last=local")
	standby.awaitLog(written + " last=local")
	atSource, err := source.read(topic, false)
	must(t, errors.Join(err, equal(strings.HasPrefix(written, strings.Join(atSource, " ")), true)))
}

func TestLiveSwitchNeedsEveryBroker(t *testing.T) {
	t.Parallel()
	standby, _ := startForwarding(startSource(t), embedded.Options{Nodes: 3})
	must(t, standby.Node(3).Stop(standby.context()))
	standby.awaitSwitchRejected("needs every registered broker")
}

func (c *cluster) awaitSwitchRejected(reason string) {
	c.t.Helper()
	testwait.NoError(c.t, func() error {
		_, err := c.command(operations.LinkRequest{Op: "switch"})
		if err == nil {
			c.t.Fatalf("switched, want a rejection with %q", reason)
		}
		if strings.Contains(err.Error(), reason) {
			return nil
		}
		return err
	})
}

func TestLiveSwitchLeavesConsumersOfExcludedTopics(t *testing.T) {
	t.Parallel()
	source, hooks := startWith(t, embedded.Options{Topics: map[string]int{topic: 1, "stays": 1}}), &stepHooks{}
	standby := startWith(t, embedded.Options{Logger: slog.New(hooks)})
	_, err := standby.command(operations.LinkRequest{Op: "create", Mode: "forwarding", Source: source.access(), Settings: operations.LinkSettings{ExcludeTopics: "stays"}})
	must(t, err)
	commit := func(topics ...string) error {
		var offsets kadm.Offsets
		for _, name := range topics {
			offsets.AddOffset(name, 0, 7, -1)
		}
		return source.admin.CommitAllOffsets(t.Context(), "readers", offsets)
	}
	testwait.NoError(t, func() error { return commit("stays") })
	committed := make(chan error, 1)
	hooks.after("sealed", func() { committed <- commit("stays", topic) })
	standby.awaitSwitchRejected("has grown at the source")
	must(t, <-committed)

	testwait.NoError(t, func() error { // the cancelled switch has restarted the mirrors
		_, err := standby.command(operations.LinkRequest{Op: "switch", Force: true, DryRun: true})
		return err
	})
	hooks.after("sealed", func() { committed <- commit("stays") })
	_, err = standby.commandWhenReady(operations.LinkRequest{Op: "switch", Force: true})
	must(t, err)
	must(t, <-committed)
	standby.awaitOffset("readers", 7)
}

func TestLiveSwitchFindsDirectCommitsOfPartlyMovedGroup(t *testing.T) {
	t.Parallel()
	source := startWith(t, embedded.Options{Topics: map[string]int{topic: 2}})
	standby, _ := startForwarding(source, embedded.Options{})
	var moved kadm.Offsets
	moved.AddOffset(topic, 1, 0, -1)
	admin := kadm.NewClient(standby.client())
	testwait.NoError(t, func() error { return admin.CommitAllOffsets(t.Context(), "readers", moved) })
	source.commit("readers", 0)
	standby.awaitSwitchRejected("for group readers")
}

func TestLiveSwitchObjectsToStricterLimits(t *testing.T) {
	t.Parallel()
	source := startWith(t, embedded.Options{Config: map[string]string{"offsets.retention.minutes": "86400", "transaction.max.timeout.ms": "60000"}})
	standby, _ := startForwarding(source, embedded.Options{})
	standby.awaitSwitchRejected("set offsets.retention.minutes=86400 on all nodes")
}
