package broker

// Which client a connection belongs to, for `streambus client`. Package clients keeps the counters, client_errors.go adds the rejections,
// and client_list.go serves the list.
//
// Traffic is counted where it meets the partitions. For a gateway's client, that is on its forwarded connections, which carry its id, host
// and principal. Its connections, requests and software are counted on the gateway listener, and the list adds up both.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/clients"
	"github.com/streambus/streambus/broker/internal/standby"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/nodes"
)

// tracking is a connection's entry in Server.clients. Only the reader uses it.
type tracking struct {
	client *clients.Client // nil before authentication, and for the cluster's own connections
	// client was looked up for these values of the connection's fields.
	id        *string
	principal *security.Principal
}

// watchdogClient is the client id of the node's check of its own broker.
const watchdogClient = "watchdog"

// isHandshake reports whether a request may change the connection's software or principal.
func isHandshake(key int16) bool {
	return key == keyAPIVersions || key == keySASLHandshake || key == keySASLAuthenticate
}

// track counts a request, and returns its client, which may be nil. The header parser keeps the pointer to an unchanged client id.
func (c *conn) track(r *request, now monotime.Instant) *clients.Client {
	if c.tracking.id != c.clientID || c.tracking.principal != c.principal {
		c.attach(r, now)
	}
	if c.forwarded {
		c.tracking.client.Seen(now)
	} else {
		c.tracking.client.Requested(now)
	}
	return c.tracking.client
}

// trackHandshake is track for a handshake, and follows its handler. It waits until the client has authenticated, or else each client would
// also be listed as anonymous. A node names itself before it authenticates, and a gateway sends handshakes of its own.
func (c *conn) trackHandshake(r *request, now monotime.Instant) {
	if !c.sasl.required && !c.forwarded && !standby.IsNode(c.software, c.softwareVersion) {
		c.track(r, now).Uses(c.softwareLabel(), "")
	}
}

// attach looks up the client after its id or principal has changed.
func (c *conn) attach(r *request, now monotime.Instant) {
	previous := c.tracking.client
	c.tracking = tracking{id: c.clientID, principal: c.principal}
	if !c.isInternal(r) {
		client := c.s.clients.Attach(c.clientKey(), !c.forwarded, now)
		c.tracking.client = client
		if !c.forwarded {
			client.Uses(c.softwareLabel(), c.listener)
		}
		if !c.forwarded && previous == nil {
			client.Connected()
		}
	}
	previous.Detach(!c.forwarded, now)
}

// isInternal reports whether the connection is a node's own. Any client can claim the software name of a node, so that needs its permission too.
func (c *conn) isInternal(r *request) bool {
	switch {
	case c.principal.Type == nodes.PrincipalType:
		return true
	case c.preauthenticated:
		return !c.forwarded && textOf(c.clientID) == watchdogClient // HTTP callers cannot choose the id
	}
	return standby.IsNode(c.software, c.softwareVersion) && r.may(clusterAction, clusterResource)
}

func (c *conn) clientKey() clients.Key {
	key := clients.Key{ID: truncateName(clientlist.Name(textOf(c.clientID))), Host: c.ip}
	if c.address.IsValid() {
		key.Host = c.address.String()
	}
	if !c.sasl.required && c.authDeadline.Load() == 0 {
		key.Principal = truncateName(clientlist.Name(c.principal.String()))
	}
	return key
}

func (c *conn) softwareLabel() string {
	switch {
	case c.preauthenticated: // the software is this node's own Kafka client
		return "HTTP API"
	case c.software == "":
		return ""
	}
	return c.software + " " + c.softwareVersion
}

// describeBatch reads the header of a produced batch, which may be invalid.
func describeBatch(req *kmsg.ProduceRequest, records []byte, isReference bool) clients.Batch {
	b := clients.Batch{Bytes: len(records), Acks: req.Acks}
	if len(records) >= kafkaproto.BatchHeaderLen {
		b.Records = kafkaproto.Batch(records).NumRecords()
		b.Codec = kafkaproto.Batch(records).Codec()
	}
	if isReference {
		b.Bytes = diskless.RecordBytes(records)
	}
	return b
}

// noteReadInterval is how often a fetch session renews its client's place among the readers of all its topics.
const noteReadInterval = 5 * sweepInterval

// noteTopics lists a consumer as a reader of its session's topics, even if they have no records for it. It does so only at intervals, which
// keeps the cost of a fetch independent of its idle partitions.
func (f *fetch) noteTopics() {
	if f.r.client == nil || f.r.received.Sub(f.session.topicsNoted) < noteReadInterval {
		return
	}
	f.session.topicsNoted = f.r.received
	for _, p := range f.session.partitions {
		if p.part != nil && p.result.Err == nil {
			f.r.client.Read(p.part.TopicName(), 0)
		}
	}
}
