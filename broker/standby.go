package broker

// A standby is a cluster that mirrors all of another, active cluster, and redirects its own clients there
// (controller.Image.Standby).
//
//   - Metadata and FindCoordinator return the active cluster's responses, with its broker ids. To a client, the brokers
//     appear to have new addresses.
//   - Other requests are rejected, and the connection is closed unless the client abandons it by itself. Clients keep
//     one connection per broker id, and the Java and Python clients check the address only when they connect.
//   - Clients must never learn a leader epoch of the standby. Its epochs are higher than those of the active cluster,
//     so the client would ignore that cluster's metadata from then on.
//   - During a switchover, when the clusters exchange roles, requests wait. Afterwards some are relayed.
//
// A forwarding standby keeps its clients instead: it presents its own brokers, serves fetches from its mirrors, and forwards writes and
// coordinator requests to the source. standby_forward.go does both the forwarding and the relaying.

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/forwarding"
	"github.com/streambus/streambus/broker/internal/standby"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/nodes"
)

func isFromNode(r *request) bool {
	return r.principal.Type == nodes.PrincipalType || standby.IsNode(r.conn.software, r.conn.softwareVersion)
}

// isStandbyLocal reports whether a standby that redirects its clients serves the request's sender itself.
func isStandbyLocal(r *request) bool {
	return r.conn.preauthenticated || isFromNode(r) || standby.IsTool(textOf(r.header.ClientID))
}

func standbyClient(r *request) standby.Client {
	return standby.Classify(r.conn.software, r.conn.softwareVersion, r.req)
}

// redirectLink returns the link to the active cluster if the request's client must be redirected there, and nil
// otherwise.
func redirectLink(r *request, image *controller.Image) *controller.Link {
	if l := image.Standby(); l != nil && !isStandbyLocal(r) && r.conn.s.forwardingSource(image) == nil {
		return l
	}
	return nil
}

// readsFromMirrors reports whether a standby that redirects a consumer serves its fetch.
func readsFromMirrors(r *request, l *controller.Link) bool {
	return standbyClient(r).PollsMetadata && standby.Relaying(r.conn.s.env.Clock.Now(), l)
}

// isLinkedWith reports whether clients can be redirected between this cluster and the given one. Such a client may have
// an address of one cluster and the id of the other, and must not get REBOOTSTRAP_REQUIRED for that (KIP-1242).
func isLinkedWith(image *controller.Image, cluster string) bool {
	return slices.ContainsFunc(image.Links(), func(l *controller.Link) bool { return l.Standby && l.Peer == cluster })
}

// standbyPause is the interval at which a waiting request checks whether a switchover has finished.
const standbyPause = 5 * time.Millisecond

// decide returns the standby link, or nil, and what to do with a request now. It sets r.source.
func decide(r *request, waited bool) (*controller.Link, standby.Action) {
	c := r.conn
	image := c.s.quorum.Image()
	situation := standby.Situation{Now: c.s.env.Clock.Now(), Link: image.Standby(), Conn: c.standby, Waited: waited}
	r.source = nil
	if !isFromNode(r) {
		r.source = c.s.forwardingSource(image)
	}
	if r.source == nil {
		situation.Client = standbyClient(r)
		situation.Local = isStandbyLocal(r)
		return situation.Link, standby.Decide(situation, r.req)
	}
	if c.forwarding == nil {
		c.forwarding = newForwardingConn(c)
	}
	situation.Forwarding = true
	situation.Local = forwarding.IsLocal(r.source, image, r.req)
	return situation.Link, standby.Decide(situation, r.req)
}

// awaitDecision is decide, but blocks the connection's reader during a switch. It returns Wait only if the connection is ending.
// outdated means that the image may not show yet that a switch has begun: partitions apply a change before the image advances.
func awaitDecision(r *request, outdated bool) (*controller.Link, standby.Action) {
	c, s := r.conn, r.conn.s
	startWriter := func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.startWriterLocked()
	}
	if s.node.catchUp != nil && (outdated || redirectLink(r, s.quorum.Image()) != nil && !standby.AlwaysServed(r.req)) {
		startWriter()
		s.node.catchUp(r.ctx) // the other cluster may learn before this node that this cluster has become active
	}
	for waited := false; ; waited = true {
		l, action := decide(r, waited)
		if action != standby.Wait || !r.beginWait(nil) {
			return l, action
		}
		// A client that has given up retries on another connection, and a late EndTxn could then end its next transaction.
		if r.source != nil && kmsg.Key(r.req.Key()) != kmsg.Produce && c.isDisconnected() {
			return l, action
		}
		startWriter()
		<-s.env.Clock.NewTimer(standbyPause).C()
	}
}

// handledByStandby applies the standby rules to a request that has not been enqueued yet. It returns true if it has
// enqueued the request, and false if the normal handler must run.
func handledByStandby(r *request) bool {
	c := r.conn
	l, action := awaitDecision(r, false)
	var closeErr error
	switch {
	case l == nil && c.forwarding != nil && !forwarding.IsReadLocally(r.req):
		closeErr = endForwarding(r)
	case action == standby.Serve:
	case r.source == nil:
		return redirect(r, l, action)
	case action == standby.Wait:
		closeErr = forwarding.ErrSwitched
	case c.software != "" && !c.forwarding.HasLimitedVersions(): // it connected before this cluster began to forward
		closeErr = forwarding.ErrOldVersions
	case c.options.Gateway != nil && forwards(r.req): // the next node forwards it
	default:
		c.enqueue(r)
		forwardToSource(r)
		return true
	}
	if closeErr != nil {
		c.enqueue(r)
		r.closeInsteadOfReply(closeErr)
	}
	return closeErr != nil
}

// redirect is handledByStandby for a request that is relayed or rejected.
func redirect(r *request, l *controller.Link, action standby.Action) bool {
	c, s := r.conn, r.conn.s
	var resp kmsg.Response
	var all bool
	if action == standby.Relay {
		resp, all = relay(r, l, r.req)
	}
	if _, produced := resp.(*kmsg.ProduceResponse); produced {
		r.throttleTime = r.recordUsage(security.ProducerByteRate, float64(r.bytesIn))
	}
	if resp == nil && s.quorum.Image().Standby() == nil { // this cluster has become active in the meantime
		return false
	}
	if c.enqueue(r); all {
		r.reply(resp)
		return true
	}
	if resp == nil {
		resp = standbyErrorResponse(r.req)
	}
	if resp == nil {
		r.noReply()
		c.drain(errRedirected)
		return true
	}
	if produced, ok := resp.(*kmsg.ProduceResponse); ok && r.req.GetVersion() >= firstProduceWithLeaders {
		addLeadersOfSource(r, produced)
	}
	r.reply(resp)
	recordRejection(r, l)
	return true
}

// recordRejection notes a rejected request, and closes the connection if the client would not abandon it by itself.
func recordRejection(r *request, l *controller.Link) {
	c := r.conn
	clock := c.s.env.Clock
	switch closeConn, delay := c.standby.Rejected(clock.Now(), l, standbyClient(r)); {
	case closeConn && delay > 0:
		clock.AfterFunc(delay, func() { c.drain(errRedirected) })
	case closeConn:
		c.drain(errRedirected)
	}
}

// standbyErrorResponse returns an error response that makes the client look up the correct broker. It returns nil if
// the API has no such error, in which case the caller closes the connection.
func standbyErrorResponse(req kmsg.Request) kmsg.Response {
	switch kmsg.Key(req.Key()) {
	case kmsg.Produce, kmsg.ListOffsets, kmsg.OffsetForLeaderEpoch, kmsg.DeleteRecords, kmsg.DescribeProducers:
		if produce, ok := req.(*kmsg.ProduceRequest); ok && produce.Acks == 0 {
			return nil
		}
		return errorResponse(req, kafkaproto.ErrNotLeaderOrFollower)
	case kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions:
		return errorResponse(req, kafkaproto.ErrNotController)
	case kmsg.Fetch:
		resp := errorResponse(req, kafkaproto.ErrNotLeaderOrFollower).(*kmsg.FetchResponse)
		if resp.ErrorCode = 0; req.(*kmsg.FetchRequest).SessionEpoch > 0 {
			resp.ErrorCode, resp.Topics = kafkaproto.ErrFetchSessionIDNotFound.Num, nil
		}
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				t.Partitions[i].HighWatermark, t.Partitions[i].RecordBatches = -1, []byte{}
			}
		}
		return resp
	case kmsg.OffsetCommit, kmsg.OffsetFetch, kmsg.JoinGroup, kmsg.Heartbeat, kmsg.LeaveGroup, kmsg.SyncGroup, kmsg.DescribeGroups,
		kmsg.ConsumerGroupHeartbeat, kmsg.ShareGroupHeartbeat, kmsg.StreamsGroupHeartbeat,
		kmsg.InitProducerID, kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.EndTxn, kmsg.TxnOffsetCommit:
		return errorResponse(req, kafkaproto.ErrNotCoordinator)
	}
	return nil
}

const firstProduceWithLeaders = 10

// addLeadersOfSource adds the active cluster's leaders to a rejection (KIP-951). Without them, franz-go waits for its
// next metadata refresh, which it allows only once in five seconds.
func addLeadersOfSource(r *request, resp *kmsg.ProduceResponse) {
	image := r.conn.s.quorum.Image()
	sourceReq, topics := kmsg.NewPtrMetadataRequest(), map[string]*kmsg.ProduceResponseTopic{}
	for i, t := range resp.Topics {
		if mirror, err := findTopic(image, partitionKey{byID: t.Topic == "", id: t.TopicID, name: t.Topic}); err == nil && topics[mirror.Name] == nil {
			sourceReq.Topics, topics[mirror.Name] = append(sourceReq.Topics, kmsg.MetadataRequestTopic{Topic: &mirror.Name}), &resp.Topics[i]
		}
	}
	if len(topics) == 0 || image.Standby() == nil {
		return
	}
	source := metadataOfSource(r, sourceReq, image)
	if source == nil {
		return
	}
	for _, b := range source.Brokers {
		resp.Brokers = append(resp.Brokers, kmsg.ProduceResponseBroker{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack})
	}
	for _, t := range source.Topics {
		leaders := map[int32]kmsg.ProduceResponseTopicPartitionCurrentLeader{}
		for _, p := range t.Partitions {
			leaders[p.Partition] = kmsg.ProduceResponseTopicPartitionCurrentLeader{LeaderID: p.Leader, LeaderEpoch: p.LeaderEpoch}
		}
		rejected := topics[textOf(t.Topic)]
		for i := 0; rejected != nil && i < len(rejected.Partitions); i++ {
			if leader, ok := leaders[rejected.Partitions[i].Partition]; ok && leader.LeaderID >= 0 && rejected.Partitions[i].ErrorCode != 0 {
				rejected.Partitions[i].CurrentLeader = leader
			}
		}
	}
}

// explainMirror replaces the error for a write to a mirror topic with an explanatory one, unless a retry will lead the
// client to the active cluster.
func explainMirror(r *request, err error) error {
	if !errors.Is(err, partition.ErrMirror) {
		return err
	}
	links := r.conn.s.quorum.Image().Links()
	if len(links) == 1 && links[0].Standby && (links[0].State != controller.LinkFollowing || !isStandbyLocal(r)) {
		return err
	}
	return partition.ErrMirrorExplained
}

// metadataOfSource returns the active cluster's Metadata response, without the topics that this cluster's ACLs hide
// from the client. It returns nil if this cluster has become active in the meantime.
func metadataOfSource(r *request, req *kmsg.MetadataRequest, image *controller.Image) *kmsg.MetadataResponse {
	sourceReq := kmsg.NewPtrMetadataRequest()
	if !requestsAllTopics(req) {
		sourceReq.Topics = req.Topics
	}
	result, err := r.conn.s.links.AskSource(r.ctx, image.Standby().Name, sourceReq)
	resp, ok := result.(*kmsg.MetadataResponse)
	if err != nil && r.conn.s.quorum.Image().Standby() == nil {
		return nil
	}
	if err != nil || !ok {
		return metadataWithoutLeaders(r, req, image)
	}
	out := kmsg.NewPtrMetadataResponse()
	out.Brokers, out.ClusterID, out.ControllerID = resp.Brokers, resp.ClusterID, resp.ControllerID
	for _, t := range resp.Topics {
		switch {
		case t.Topic == nil || r.may(describeTopic, *t.Topic):
			out.Topics = append(out.Topics, t)
		case slices.ContainsFunc(req.Topics, func(requested kmsg.MetadataRequestTopic) bool { return textOf(requested.Topic) == *t.Topic }):
			out.Topics = append(out.Topics, metadataBuilder{}.missing(kafkaproto.TopicID{}, t.Topic, kafkaproto.ErrTopicAuthorizationFailed))
		case !requestsAllTopics(req):
			out.Topics = append(out.Topics, metadataBuilder{}.missing(t.TopicID, nil, kafkaproto.ErrTopicAuthorizationFailed))
		}
	}
	return out
}

// createAtSource is createMissing on a standby. The active cluster's auto.create.topics.enable decides. A forwarding standby also mirrors
// the topics that exist there. After a failure the topics stay unknown, and the client retries.
func createAtSource(r *request, req *kmsg.MetadataRequest, image *controller.Image) {
	s := r.conn.s
	if r.source == nil && isStandbyLocal(r) {
		return
	}
	var missing []string
	if r.source != nil && (requestsAllTopics(req) || len(req.Topics) > 0) {
		r.source.Sync()
		for _, t := range req.Topics {
			if name := textOf(t.Topic); forwarding.IsDeleted(r.source, image, name) && r.may(describeTopic, name) {
				missing = append(missing, name)
			}
		}
	}
	for _, t := range s.missingTopics(r, req) {
		missing = append(missing, t.Name)
	}
	create := kmsg.NewPtrMetadataRequest()
	create.AllowAutoTopicCreation = req.Version < 4 || req.AllowAutoTopicCreation
	for _, name := range missing {
		if create.AllowAutoTopicCreation && (r.may(createOnCluster, clusterResource) || r.may(createTopic, name)) {
			create.Topics = append(create.Topics, kmsg.MetadataRequestTopic{Topic: &name})
		}
	}
	if len(create.Topics) > 0 && !standby.Paused(s.env.Clock.Now(), image.Standby()) {
		_, _ = s.links.AskSource(r.ctx, image.Standby().Name, create)
	}
	if r.source != nil && len(missing) > 0 {
		r.source.Mirror(missing...)
	}
}

// metadataWithoutLeaders returns LEADER_NOT_AVAILABLE for every topic. Clients then keep retrying this cluster, until
// the active one responds or this one is promoted.
func metadataWithoutLeaders(r *request, req *kmsg.MetadataRequest, image *controller.Image) *kmsg.MetadataResponse {
	m := metadataBuilder{topology: r.conn.topology(image)}
	resp := kmsg.NewPtrMetadataResponse()
	resp.Brokers, resp.ClusterID = m.brokers(nil), kmsg.StringPtr(image.ClusterID())
	for _, t := range req.Topics {
		resp.Topics = append(resp.Topics, m.missing(t.TopicID, t.Topic, kafkaproto.ErrLeaderNotAvailable))
	}
	if requestsAllTopics(req) {
		for t := range image.Topics() {
			if r.may(describeTopic, t.Name) {
				resp.Topics = append(resp.Topics, m.missing(t.ID, &t.Name, kafkaproto.ErrLeaderNotAvailable))
			}
		}
	}
	return resp
}
