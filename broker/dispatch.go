package broker

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/broker/internal/fairshare"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// minHeaderBytes is the size of the fields that start every request: API key, version and correlation id.
const minHeaderBytes = 8

// dispatch starts the request in f, and takes over the caller's reference to the frame. It runs on the reader
// goroutine, and
//
//  1. checks that the client is authenticated;
//  2. parses the header, and looks up the API and version;
//  3. admits and decodes the body, which may wait for memory (admission.go);
//  4. waits for earlier responses if the API is not pipelined;
//  5. lets a standby cluster proxy or reject the request (standby.go);
//  6. enqueues the request, and runs its handler.
//
// It returns false if the connection is draining or closed.
func (c *conn) dispatch(f *frame) bool {
	c.awaitResumed(f)
	now := c.s.env.Clock.Now()
	instant := monotime.Of(now)
	idle := instant.Sub(c.lastActive.Swap(instant))
	if instant > c.authCheckAfter { // not authenticated yet, or the SASL session has expired (sasl.go)
		if pass, keepOpen := c.checkAuthenticated(f); !pass {
			return keepOpen
		}
	}
	number := c.s.counters.requests.Add(1)
	c.s.requestRate.Observe(number, now)
	header, body, err := kafkaproto.ParseRequestHeader(f.buf, c.clientID)
	entry := c.s.api(header.Key)
	served := entry != nil && entry.minVersion <= header.Version && header.Version <= entry.maxVersion
	// An unsupported version may use an unknown header format. That is no reason to disconnect, because the error
	// response needs only the first minHeaderBytes.
	if err != nil && (served || len(f.buf) < minHeaderBytes) {
		f.release()
		c.reject(fmt.Errorf("bad request header: %w", err))
		return false
	}
	previous := c.lastRequest
	c.lastRequest = now
	if c.clientID != header.ClientID {
		c.clientID = header.ClientID
		c.loggedID.Store(header.ClientID)
	}
	c.usesLeaders = c.usesLeaders || header.Key == kmsg.Produce.Int16() || header.Key == kmsg.Fetch.Int16()
	c.noteTransactionStep(kmsg.Key(header.Key))
	var subject *subject
	if c.s.authorizer != nil {
		subject = c.s.authorizer.subject(&c.peer)
	}
	r := &request{header: header, headerVersion: header.Version, conn: c, principal: c.principal, subject: subject, ctx: c.ctx, received: now, bytesIn: len(f.buf)}
	r.frame.Store(f)
	if isSampled(c.s.limits.traceThreshold, number) {
		r.trace = &Trace{}
	}
	r.api = entry
	if !isHandshake(header.Key) {
		r.client = c.track(r, instant)
	}
	if !served {
		return c.unsupported(r, body)
	}
	if idle > maxRelayDelay && c.relaysChange(entry) {
		r.releaseFrame()
		c.drain(errIdle) // the relaying node retries, if its client still waits
		return false
	}
	var handling fairshare.Lease // memory that an expensive request holds until its handler returns
	defer handling.Release()
	if err = c.s.memory.decode(r, body, &handling); err != nil {
		handling.Release()
		c.memory.release(r)
		r.releaseFrame()
		c.reject(fmt.Errorf("cannot decode %s v%d: %w", r.api.name, header.Version, err))
		return false
	}
	if c.forwarded { // a gateway cancels a delayed fetch by sending its next request
		c.endFetchWait()
	}
	if !r.api.pipelined || c.options.Gateway != nil && gateway.Serial(header.Key) {
		// As in Kafka, the request sees the effects of all earlier ones. Also, no finished response is held up if its
		// handler blocks.
		c.in.awaitResponses(r)
	}
	arrival := gateway.Arrival{
		Header: header, Body: body, Request: r.req, Principal: *r.principal, FromGateway: c.forwarded, At: now, WindowStart: previous,
	}
	late := !c.s.arrivals.Admit(arrival, c.s.env.Clock)
	if late {
		c.drain(errIdle)
	}
	if late || c.credentials.ended.Load() { // checked last, because the request may have waited
		handling.Release()
		c.memory.release(r)
		r.releaseFrame()
		return false
	}
	image := c.s.quorum.Image()
	if (image.Standby() != nil || c.forwarding != nil) && handledByStandby(r) {
		return true
	}
	c.enqueue(r)
	if c.handle(r, image) {
		if isHandshake(header.Key) {
			c.trackHandshake(r, instant)
		}
		return true
	}
	if c.sasl.failed != nil {
		c.drain(c.sasl.failed)
	}
	return false
}

// handle runs the request's handler, or forwards the request if this is a gateway listener. It checks cluster-level
// ACLs first, and measures the handler's time if a request_percentage quota exists.
//
// It returns false if the connection must be closed. A panic in a handler closes this connection instead of crashing
// the process.
func (c *conn) handle(r *request, image *controller.Image) (ok bool) {
	defer func() {
		if p := recover(); p != nil {
			c.s.logPanic(p, "api", r.api.name, "version", r.header.Version, "peer", c.remote)
			c.close(fmt.Errorf("internal error in the %s handler", r.api.name))
			r.releaseFrame()
			c.memory.release(r)
			ok = false
		}
	}()
	if c.options.Gateway != nil && forwards(r.req) {
		forward(r)
		return true
	}
	defer c.runInline()
	if needs := &r.api.needs; needs.checks == checkedByDispatch {
		if err := r.authorize(needs.permissions[0], clusterResource); err != nil {
			r.fail(err)
			return true
		}
	}
	if !image.Quotas().Any(security.RequestPercentage) {
		r.api.handle(c.s, r)
		r.handlerReturned()
		return c.sasl.failed == nil
	}
	began := c.s.env.Clock.Now()
	r.api.handle(c.s, r)
	r.recordTime(c.s.env.Clock.Now().Sub(began))
	r.handlerReturned()
	return c.sasl.failed == nil
}

var errUnknownAPI = errors.New("unknown API key")

// unsupported responds with UNSUPPORTED_VERSION to a request whose API key or version is not in the table. For
// ApiVersions, KIP-511 defines the format of that response, and clients rely on it. Other APIs have no format that the
// client is sure to understand, so the nearest known version is used. Only an API key whose schema is entirely unknown
// closes the connection, as in Kafka.
func (c *conn) unsupported(r *request, body []byte) bool {
	key, version := r.header.Key, r.header.Version
	if r.api != nil && key == keyAPIVersions {
		c.enqueue(r)
		replyUnsupportedAPIVersions(r)
		return true
	}
	if len(body) > readBufferBytes { // the request has bypassed admission, so a large body is not decoded and echoed
		body = nil
	}
	resp, respVersion := unsupportedResponse(key, version, body)
	if resp == nil {
		r.releaseFrame()
		c.reject(fmt.Errorf("%w %d (version %d)", errUnknownAPI, key, version))
		return false
	}
	c.s.log.Debug("unsupported request", "key", key, "version", version, "peer", c.remote)
	if r.api == nil {
		r.api = &unservedAPI
	}
	c.enqueue(r)
	r.replyAs(respVersion, resp)
	return true
}

// unservedAPI is the placeholder for requests whose API key is not in the table.
var unservedAPI = api{key: -1, name: "unserved", pipelined: true}
