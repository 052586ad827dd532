package broker

import (
	"errors"
	"fmt"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/broker/internal/fairshare"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// shortestHeader is what every request begins with: key, version, correlation id.
const shortestHeader = 8

// dispatch starts the request in f. It returns false when the connection is to be closed (after the answers before).
func (c *conn) dispatch(f *frame) bool {
	now := c.s.env.Clock.Now()
	nanos := now.UnixNano()
	c.active.Store(nanos)
	if nanos > c.gate {
		if pass, goOn := c.passGate(f); !pass {
			return goOn
		}
	}
	number := c.s.counters.requests.Add(1)
	c.s.requestRate.Observe(number, now)
	header, body, err := kafkaproto.ParseRequestHeaderAfter(f.buf, c.clientID)
	row := c.s.api(header.Key)
	served := row != nil && row.minVersion <= header.Version && header.Version <= row.maxVersion
	// Of a version that isn't served even the header's form may be another, and the answer needs none of it.
	if err != nil && (served || len(f.buf) < shortestHeader) {
		f.release()
		c.reject(fmt.Errorf("bad request header: %w", err))
		return false
	}
	c.clientID = header.ClientID
	var subject *subject
	if c.s.authorizer != nil {
		subject = c.s.authorizer.subject(&c.peer)
	}
	r := &request{header: header, headerFor: header.Version, conn: c, principal: c.principal, subject: subject, ctx: c.ctx, received: now, bytesIn: len(f.buf)}
	r.frame.Store(f)
	if chosen(c.s.limits.traced, number) {
		r.trace = &Trace{}
	}
	r.api = row
	if !served {
		return c.unsupported(r, body)
	}
	var handling fairshare.Lease
	defer handling.Release()
	if err = c.s.memory.decode(r, body, &handling); err != nil {
		handling.Release()
		c.memory.release(r)
		r.releaseFrame()
		c.reject(fmt.Errorf("cannot decode %s v%d: %w", r.api.name, header.Version, err))
		return false
	}
	if c.forwarded {
		c.endFetchWait()
	}
	if !r.api.pipelined || c.options.Gateway != nil && gateway.Serial(header.Key) {
		c.in.awaitResponses(r) // as in Kafka it sees what the requests before did, and nothing answered waits for it
	}
	image := c.s.quorum.Image()
	if image.Standby() != nil && handledByStandby(r) {
		return true
	}
	c.enqueue(r)
	if c.handle(r, image) {
		return true
	}
	if c.login.failed != nil {
		c.reject(c.login.failed)
	}
	return false
}

// reject ends a connection that sent what can't be answered. It is the reader's: the answers before go out first.
func (c *conn) reject(err error) {
	c.awaitWriter()
	c.close(err)
}

// handle runs the handler. It returns false if the connection is to be closed. A panic in it is a bug that costs this connection, not the process.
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
		if err := r.authorize(needs.rights[0], theCluster); err != nil {
			r.fail(err)
			return true
		}
	}
	if !image.Quotas().Any(security.RequestPercentage) {
		r.api.handle(c.s, r)
		r.handlerReturned()
		return c.login.failed == nil
	}
	began := c.s.env.Clock.Now()
	r.api.handle(c.s, r)
	r.useTime(c.s.env.Clock.Now().Sub(began))
	r.handlerReturned()
	return c.login.failed == nil
}

var errUnknownAPI = errors.New("unknown API key")

// unsupported answers a request for which there is no row, or none for its version. ApiVersions has its own form, which
// clients rely on (KIP-511). For the rest there is no form that a client of that version could be sure to understand, so
// it is the nearest one that exists; only a key of which not even the shape is known ends the connection, as in Kafka.
func (c *conn) unsupported(r *request, body []byte) bool {
	key, version := r.header.Key, r.header.Version
	if r.api != nil && key == keyAPIVersions {
		c.enqueue(r)
		replyUnsupportedAPIVersions(r)
		return true
	}
	if len(body) > readBufferBytes { // not admitted, so its elements are not decoded and echoed
		body = nil
	}
	resp, form := unsupportedResponse(key, version, body)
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
	r.replyAs(form, resp)
	return true
}

// unservedAPI stands in where a request has no row.
var unservedAPI = api{key: -1, name: "unserved", pipelined: true}
