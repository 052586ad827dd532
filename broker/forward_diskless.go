package broker

// Diskless topics behind a gateway. The gateway's node uploads a producer's batches and forwards only references, and it
// resolves the references in fetch responses (gateway/diskless.go).
//
// The gateway uploads only what the leader would accept. It forwards any other batch unchanged, so that the leader
// decides, reports and audits as usual. It does the same while its own uploads fail.

import (
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/network/socket"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/partition"
)

// disklessConn is a connection's state for diskless topics. Only its reader changes it.
type disklessConn struct {
	hasUploaded atomic.Bool // see uploadingFrames
	// On a gateway listener: the validators of the topics that the client has written to since the metadata last changed.
	validators  map[string]partition.Validator
	imageIndex  uint64
	usesTopics  bool // see withoutUnusedBrokers
	hasProduced bool // to any topic; see maySeeDisklessBrokers
	// On a forwarded connection: this node may still be uploading a batch, which a later reference must not overtake.
	uploading bool
}

// beginUpload moves the connection's later requests to uploadingFrames and uploadingHandlers, so that a slow store slows
// down only the clients that write to it. It returns how much the current request holds of other pools. A forwarded
// connection stays where it is, because requests in those two pools wait for it.
func (c *conn) beginUpload(f *frame) (heldBytes int) {
	if f.pool == uploadingFrames {
		return 0
	}
	c.diskless.hasUploaded.Store(!c.forwarded)
	return len(f.buf) + int(c.memory.handlerBytes)
}

// isDisconnected reports whether the peer has gone, even if the reader is waiting for a response to be written, and has not noticed.
func (c *conn) isDisconnected() bool {
	stream, multiplexed := c.nc.(interface{ PeerClosed() bool })
	return c.ctx.Err() != nil || socket.PeerClosed(c.raw) || multiplexed && stream.PeerClosed()
}

// maxIdempotentRequests is how many requests an idempotent producer may have in flight on a connection.
const maxIdempotentRequests = 5

// noteUpload tells the service about a batch whose producer cannot send more until an upload has finished.
func (c *conn) noteUpload(service *diskless.Service, b kafkaproto.Batch) {
	if service == nil || len(b) < kafkaproto.BatchHeaderLen {
		return
	}
	c.mu.Lock()
	queued := c.queued
	c.mu.Unlock()
	if queued >= maxQueuedRequests || queued >= maxIdempotentRequests && b.ProducerID() >= 0 {
		service.ProducerBlocked(b.BaseTimestamp())
	}
}

// usesReferences reports whether the request comes from a gateway that sends or resolves references.
func (r *request) usesReferences() bool {
	return r.conn.forwarded && gateway.UsesReferences(r.header)
}

// uploadForGateway starts to upload the diskless batches of a Produce request, and replaces them with references. It
// returns a channel that is closed when that is done, or nil if the request stays as it is.
func uploadForGateway(r *request, req *kmsg.ProduceRequest) <-chan struct{} {
	c := r.conn
	service, image := c.s.partitions.Diskless(), c.s.quorum.Image()
	if service == nil || image.UploadEpoch() == 0 || req.Version < 3 || req.Acks < -1 || req.Acks > 1 || hasReference(req) ||
		req.TransactionID != nil && !r.may(writeTransactionalID, *req.TransactionID) || !service.Uploads() {
		return nil
	}
	uploaded := make(chan struct{})
	var pending atomic.Int32
	pending.Store(1)
	finish := func() {
		if pending.Add(-1) == 0 {
			close(uploaded)
		}
	}
	batches, uploads := 0, 0
	for i := range req.Topics {
		t := &req.Topics[i]
		batches += len(t.Partitions)
		topic, err := findTopic(image, partitionKey{byID: req.Version >= 13, id: t.TopicID, name: t.Topic})
		if err != nil || !acceptsReferences(image, topic) || !r.may(writeTopic, topic.Name) {
			continue
		}
		c.diskless.usesTopics = true
		validator := c.diskless.validator(c.s.partitions, image, topic.Name)
		for j := range t.Partitions {
			p := &t.Partitions[j]
			data, err := validator.Validate(partition.AppendRequest{Records: p.Records, Client: true, Version: req.Version, Schemas: c.s.node.schemas})
			if err != nil || !hasPartition(topic, p.Partition) {
				continue
			}
			id := kafkaproto.TopicPartition{Topic: topic.ID, Partition: kafkaproto.PartitionID(p.Partition)}
			r.client.UsesCodec(topic.Name, describeBatch(req, p.Records, false).Codec)
			uploads++
			pending.Add(1)
			c.noteUpload(service, data)
			// The leader rejects the reference of a failed upload, and then keeps the producer's later batches behind its retry.
			service.AddFor(c.ctx, id, data, c.beginUpload(r.frame.Load()), func(references []byte, _ error) {
				p.Records = references
				finish()
			})
		}
	}
	if uploads == 0 {
		return nil
	}
	if uploads == batches { // the WAL object has a copy
		dropUnknownTags(req)
		r.releaseFrame()
	}
	finish()
	return uploaded
}

func acceptsReferences(image *controller.Image, t *controller.Topic) bool {
	return config.IsDiskless(image.Config(controller.TopicConfig, t.Name)) && t.MirroredBy() == ""
}

// hasReference reports whether a client has forged a reference. Its request must not be marked as using references.
func hasReference(req *kmsg.ProduceRequest) bool {
	for _, t := range req.Topics {
		for i := range t.Partitions {
			if diskless.HasReference(t.Partitions[i].Records) {
				return true
			}
		}
	}
	return false
}

// dropUnknownTags removes the parts of a request, other than records, that point into its frame.
func dropUnknownTags(req *kmsg.ProduceRequest) {
	req.UnknownTags = kmsg.Tags{}
	for i := range req.Topics {
		t := &req.Topics[i]
		t.UnknownTags = kmsg.Tags{}
		for j := range t.Partitions {
			t.Partitions[j].UnknownTags = kmsg.Tags{}
		}
	}
}

func (d *disklessConn) validator(m *partition.Manager, image *controller.Image, topic string) partition.Validator {
	if d.validators == nil || d.imageIndex != image.LastIndex() {
		d.validators = map[string]partition.Validator{}
		d.imageIndex = image.LastIndex()
	}
	v, ok := d.validators[topic]
	if !ok {
		v = m.NewValidator(topic, image.Config(controller.TopicConfig, topic))
		d.validators[topic] = v
	}
	return v
}

// acceptReference reports whether the records of a forwarded request are a gateway's reference. If so, it counts the
// referenced bytes towards the client's quota.
func (p *produce) acceptReference(part *partition.Partition, records []byte) bool {
	state := &p.r.conn.diskless
	if b, _, err := kafkaproto.NextBatch(records); err != nil || !b.IsReference() || !p.r.usesReferences() {
		state.uploading = state.uploading || part.Diskless()
		return false
	}
	if service := p.s.partitions.Diskless(); state.uploading && service != nil {
		service.Flush(p.s.ctx)
		state.uploading = false
	}
	p.referencedBytes += diskless.RecordBytes(records) - len(records)
	return true
}
