package broker

// A forwarding standby presents its own brokers, serves fetches from its mirrors, and forwards writes and coordinator requests to the
// source. link/README.md has the invariants, and standby_forward_apis.go the rules for each API.

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/broker/internal/standby"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/bufferpool"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/nodes"
)

var (
	errNotForwarded = kafkaproto.ErrPolicyViolation.With("this cluster is a standby, and does not forward this request: send it to the source, or switch first")
	errSwitched     = errors.New("a forwarded request was in flight during a switch")
	errOldVersions  = errors.New("the client must negotiate its API versions again")
)

// sourceConn is the state of a connection that a forwarding standby has served.
type sourceConn struct {
	client   *gateway.Client   // nil before the first forwarded request, and after the switch
	versions *gateway.Versions // the limits of its ApiVersions response; nil without one
}

func (sc *sourceConn) close() {
	if sc != nil && sc.client != nil {
		sc.client.Close()
		sc.client = nil
	}
}

// upstream returns nil unless this cluster is a forwarding standby.
func (s *Server) upstream(image *controller.Image) gateway.Upstream {
	if links, ok := s.links.(forwardingLinks); ok && image.Standby() != nil {
		return links.Upstream(image.Standby())
	}
	return nil
}

// upstreamFor is upstream, but nil for the clients that a standby serves itself.
func upstreamFor(r *request, image *controller.Image) gateway.Upstream {
	c := r.conn
	if standby.IsLocal(textOf(r.header.ClientID), c.preauthenticated && !c.forwarded || r.principal.Type == nodes.PrincipalType) {
		return nil
	}
	return c.s.upstream(image)
}

// isPaused reports whether a switch keeps a standby from changing its source. l may be nil.
func isPaused(now time.Time, l *controller.Link) bool {
	return standby.Switching(l) || l != nil && !l.Paired && now.UnixMilli() < l.Deadline
}

// handledByForwarding is handledByStandby for a forwarding standby, and for its connections after the switch.
func handledByForwarding(r *request) bool {
	c, s := r.conn, r.conn.s
	if c.source == nil {
		c.source = &sourceConn{}
	}
	if isServedFromMirrors(r.req) {
		return false
	}
	image := s.quorum.Image()
	for ; upstreamFor(r, image) != nil && isPaused(s.env.Clock.Now(), image.Standby()); image = s.quorum.Image() {
		// A client that has given up retries on another connection, and a late EndTxn could then end its next transaction.
		if !r.beginWait(nil) || kmsg.Key(r.req.Key()) != kmsg.Produce && c.isDisconnected() {
			return dropRequest(r, errSwitched)
		}
		c.mu.Lock()
		c.startWriterLocked()
		c.mu.Unlock()
		<-s.env.Clock.NewTimer(standbyPause).C()
	}
	up := upstreamFor(r, image)
	if up == nil {
		return droppedAfterSwitch(r, image)
	}
	if c.software != "" && c.source.versions == nil { // it connected before this cluster began to forward
		return dropRequest(r, errOldVersions)
	}
	if c.options.Gateway != nil && forwards(r.req) { // the next node forwards it
		return false
	}
	c.enqueue(r)
	f := &forwarding{r: r, up: up, image: image}
	f.start()
	r.handlerReturned()
	return true
}

// rejectedForTool fails the requests of this cluster's own tools that a forwarding standby would serve wrongly, and reports whether it did.
// No application could use a local topic, and the lists would be empty.
func rejectedForTool(r *request) bool {
	c, key := r.conn, kmsg.Key(r.req.Key())
	lists := (key == kmsg.ListGroups || key == kmsg.ListTransactions) && !c.preauthenticated && textOf(r.header.ClientID) == kafkaproto.CommandLineClient
	if !lists && key != kmsg.CreateTopics || c.s.upstream(c.s.quorum.Image()) == nil {
		return false
	}
	c.enqueue(r)
	r.reply(errorResponse(r.req, errNotForwarded))
	return true
}

// droppedAfterSwitch closes a connection whose request must not be served, and reports whether it did.
func droppedAfterSwitch(r *request, image *controller.Image) bool {
	c := r.conn
	if image.Standby() != nil {
		return false
	}
	if c.source.client != nil {
		c.source.close()
		c.in.awaitResponses(r) // or this request could overtake one that the client has to retry
	}
	if !r.beginWait(nil) {
		return dropRequest(r, errSwitched)
	}
	if v := c.source.versions; v != nil && dependsOnTransactionVersion(r.req) && v.Transactions < image.Features()[controller.TransactionVersion] {
		return dropRequest(r, errOldVersions)
	}
	return false
}

// dependsOnTransactionVersion reports whether the request's version selects the transaction protocol (KIP-890).
func dependsOnTransactionVersion(req kmsg.Request) bool {
	produce, ok := req.(*kmsg.ProduceRequest)
	return ok && produce.TransactionID != nil || kmsg.Key(req.Key()) == kmsg.TxnOffsetCommit || kmsg.Key(req.Key()) == kmsg.EndTxn
}

func dropRequest(r *request, reason error) bool {
	r.conn.enqueue(r)
	r.closeInsteadOfReply(reason)
	return true
}

// forwarding is one request on its way to the source.
type forwarding struct {
	r      *request
	up     gateway.Upstream
	image  *controller.Image
	reject func(id, topic string, partition int32) error // see gateway.Request

	batchLengths map[partitionKey]kafkaproto.Offset // of a produce request, whose records are released before its response

	refreshed bool // see isAtSource
	rejected  bool // the response has errors of this node too
}

func (f *forwarding) start() {
	r, c := f.r, f.r.conn
	versions, err := f.up.Versions()
	if err != nil {
		r.closeInsteadOfReply(err)
		return
	}
	if err := f.authorize(versions); err != nil {
		f.fail(err)
		return
	}
	clearUnknownTags(r.req)
	pending := int64(1)
	if key := kmsg.Key(r.req.Key()); key == kmsg.JoinGroup || key == kmsg.SyncGroup { // they wait for requests that a switch holds
		pending = 0
	}
	f.up.AddPending(pending)
	done := func(resp gateway.Response) {
		f.finish(resp.Body)
		f.up.AddPending(-pending)
	}
	if req, ok := r.req.(*kmsg.CreateTopicsRequest); ok {
		done(gateway.Response{Body: f.createTopics(*req)})
		return
	}
	if c.source.client == nil {
		c.source.client = newSourceClient(c, f.up)
	}
	if !r.beginWait(c.source.client.Drain) {
		c.source.client.Drain()
	}
	frame := r.frame.Load()
	frame.retain()
	defer frame.release()
	if kmsg.Key(r.req.Key()) == kmsg.Produce {
		r.throttleTime = r.recordUsage(security.ProducerByteRate, float64(r.bytesIn))
	} else {
		r.releaseFrame()
	}
	c.source.client.Forward(gateway.Request{Header: r.header, Body: r.req, Reject: f.rejectItem, Done: done})
}

func (f *forwarding) rejectItem(id, topic string, partition int32) error {
	if f.reject == nil {
		return nil
	}
	err := f.reject(id, topic, partition)
	f.rejected = f.rejected || err != nil
	return err
}

// fail rejects the request. It closes the connection if no response can carry the error, because an empty one looks like success.
func (f *forwarding) fail(err error) {
	resp, hasError := errorResponse(f.r.req, err), false
	eachErrorCode(resp, func(code int16) { hasError = hasError || code != 0 })
	if produce, ok := f.r.req.(*kmsg.ProduceRequest); !hasError || ok && produce.Acks == 0 {
		f.r.closeInsteadOfReply(err)
		return
	}
	f.r.replyAs(f.r.header.Version, resp)
}

// finish completes the request with the source's response, which is nil with acks=0. It does not block.
func (f *forwarding) finish(resp kmsg.Response) {
	r, c := f.r, f.r.conn
	if resp == nil {
		r.throttle(r.throttleTime)
		r.noReply()
		return
	}
	if l := c.s.quorum.Image().Standby(); l == nil || l.State != controller.LinkFollowing { // the mirrors may lack the request's effect
		c.spawn(func() {
			c.close(errSwitched)
			r.noReply()
		})
		return
	}
	eachErrorCode(resp, func(code int16) {
		switch err := kafkaproto.ErrorForCode(code); err {
		case kafkaproto.ErrNotLeaderOrFollower, kafkaproto.ErrNotCoordinator:
			f.up.Refresh(false)
		case kafkaproto.ErrTopicAuthorizationFailed, kafkaproto.ErrGroupAuthorizationFailed, kafkaproto.ErrTransactionalIDAuthorizationFailed:
			if !f.rejected {
				f.up.NoteDenied(kmsg.Key(r.req.Key()), err)
			}
		}
	})
	if produced, ok := resp.(*kmsg.ProduceResponse); ok {
		f.noteAcknowledged(produced)
	}
	f.filter(resp)
	r.reply(resp)
}

func newSourceClient(c *conn, up gateway.Upstream) *gateway.Client {
	refresh := func() { up.Refresh(true) }
	return gateway.NewClient(gateway.Options{
		Clock: c.s.env.Clock, NodeID: controller.NoLeader, Image: up.Routes, CatchUp: refresh, AwaitFencing: refresh,
		Refuse: errorResponse, GetBuffer: bufferpool.Get, PutBuffer: bufferpool.Put, Disconnected: c.isDisconnected, Go: c.spawn,
		Dial: func(broker int32, _ bool) (net.Conn, error) { return up.Dial(broker) },
		HangUp: func(err error) {
			refresh()
			c.drain(err)
		},
	})
}

// limitToSource reduces an ApiVersions response to what a forwarding standby can forward.
func limitToSource(r *request, resp *kmsg.ApiVersionsResponse) error {
	c := r.conn
	up := upstreamFor(r, c.s.quorum.Image())
	if up == nil {
		return nil
	}
	versions, err := up.Versions()
	if err != nil {
		return fmt.Errorf("the API versions of the link's source are unknown: %w", err)
	}
	if c.source != nil {
		c.source.versions = versions
	}
	for i := range resp.ApiKeys {
		k := &resp.ApiKeys[i]
		if oldest, newest, forwarded := forwardedRange(versions, k.ApiKey); forwarded {
			k.MinVersion = max(k.MinVersion, oldest)
			k.MaxVersion = min(k.MaxVersion, newest)
		}
	}
	resp.ApiKeys = slices.DeleteFunc(resp.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.MaxVersion < k.MinVersion })
	for i := range resp.FinalizedFeatures {
		if f := &resp.FinalizedFeatures[i]; f.Name == controller.TransactionVersion {
			f.MaxVersionLevel = min(f.MaxVersionLevel, versions.Transactions)
			f.MinVersionLevel = f.MaxVersionLevel
		}
	}
	resp.FinalizedFeatures = slices.DeleteFunc(resp.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool { return f.MaxVersionLevel == 0 })
	return nil
}

// awaitMirror empties the result of a consumer's read beyond the end of a lagging mirror. The consumer has the offset from the source,
// and would otherwise reset its position.
func awaitMirror(r *request, p *partition.Partition, offset kafkaproto.Offset, result *partition.ReadResult) {
	up := upstreamFor(r, r.conn.s.quorum.Image())
	if up == nil || !errors.Is(result.Err, kafkaproto.ErrOffsetOutOfRange) {
		return
	}
	switch ends, err := (partition.Mirror{P: p, Epoch: kafkaproto.NoLeaderEpoch}).Ends(); {
	case offset < ends.Start:
	case err != nil: // only the leader knows the source's end
		*result = failedRead(err)
	case !up.EndsBefore(p.ID(), offset):
		*result = failedRead(nil)
		result.Read = &log.Read{Next: offset}
	}
}
