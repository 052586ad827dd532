package markerchannel

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/interbroker"
)

// marker is a marker for a partition that another node leads.
type marker struct {
	txns.Marker
	at   machine.Place
	done func(error)
}

// markerKey identifies a marker in a WriteTxnMarkers response.
type markerKey struct {
	producer int64
	at       machine.Place
}

func (m marker) key() markerKey { return markerKey{m.Producer.ID, m.at} }

// maxInlineMarkers is the largest number of local markers that are written inline, one by one. Larger numbers are left
// to the storage engine's writer, which groups them.
const maxInlineMarkers = 3

// Deliver implements coordinator.Courier. It makes one attempt to have each txns.Marker written by the leader of its
// partition: directly if that is this node, and otherwise with a WriteTxnMarkers request. The coordinator retries
// failures, and each attempt looks up the leader again.
func (c *Courier) Deliver(sends []machine.Send, inline bool, done func(i int, resp any, err error)) {
	image := c.Image()
	report := func(i int) func(error) {
		return func(err error) {
			if rejected, ok := errors.AsType[*partition.MarkerRejectedError](err); ok {
				done(i, txns.MarkerRejected{Token: rejected.Token}, nil)
				return
			}
			done(i, nil, err)
		}
	}
	var local []int
	remote := map[int32][]marker{}
	for i, send := range sends {
		node, exists, err := leaderOf(image, send.To)
		switch {
		case !exists:
			done(i, nil, txns.ErrNoPartition)
		case err != nil:
			done(i, nil, err)
		case node == c.NodeID:
			local = append(local, i)
		default:
			remote[node] = append(remote[node], marker{send.Message.(txns.Marker), send.To, report(i)})
		}
	}
	for _, node := range slices.Sorted(maps.Keys(remote)) {
		c.markers.add(node, remote[node], c.sendMarkers)
	}
	write := func() {
		for _, i := range local {
			m := sends[i].Message.(txns.Marker)
			c.writeMarker(sends[i].To, partition.Marker{
				ProducerID: kafkaproto.ProducerID(m.Producer.ID), ProducerEpoch: kafkaproto.ProducerEpoch(m.Producer.Epoch), Commit: m.Commit,
				CoordinatorEpoch: m.CoordinatorEpoch, Version: m.Version, Conditional: true, Token: m.Token, DecidedAt: m.DecidedAt,
			}, len(local) <= maxInlineMarkers, report(i))
		}
	}
	switch {
	case len(local) == 0:
	case inline:
		write()
	default:
		go write()
	}
}

// sendMarkers sends one WriteTxnMarkers request and waits for the response. It gives up early once the node leads none
// of the partitions, so that the markers can be resent to the new leaders.
func (c *Courier) sendMarkers(node int32, markers []marker) {
	watch := c.watch(func() bool {
		image := c.Image()
		return slices.ContainsFunc(markers, func(m marker) bool {
			leader, exists, err := leaderOf(image, m.at)
			return exists && err == nil && leader == node
		})
	})
	defer watch.stop()
	resp, err := c.Peers.Do(watch.ctx, node, interbroker.MarkersLane, markersRequest(markers))
	if err != nil {
		for _, m := range markers {
			m.done(err)
		}
		return
	}
	results := map[markerKey]error{}
	for _, m := range resp.(*kmsg.WriteTxnMarkersResponse).Markers {
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				results[markerKey{m.ProducerID, machine.Place{Topic: t.Topic, Partition: p.Partition}}] = markerError(&p)
			}
		}
	}
	for _, m := range markers {
		err, ok := results[m.key()]
		if !ok {
			err = fmt.Errorf("node %d returned no result for the marker in %s-%d", node, m.at.Topic, m.at.Partition)
		}
		m.done(err)
	}
}

// markerError returns the error of one partition in a WriteTxnMarkers response.
func markerError(p *kmsg.WriteTxnMarkersResponseMarkerTopicPartition) error {
	if p.ErrorCode == 0 {
		return nil
	}
	if token, ok := tokenAt(&p.UnknownTags, 0); ok {
		return &partition.MarkerRejectedError{Token: token}
	}
	return kafkaproto.ErrorForCode(p.ErrorCode)
}

// sameTransaction reports whether two markers differ at most in their partition and its token.
func sameTransaction(a, b txns.Marker) bool {
	a.Token = b.Token
	return a == b
}

// markersRequest builds a WriteTxnMarkers request. Consecutive markers of the same transaction share an entry.
func markersRequest(markers []marker) *kmsg.WriteTxnMarkersRequest {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	for i, m := range markers {
		if i == 0 || !sameTransaction(m.Marker, markers[i-1].Marker) {
			req.Markers = append(req.Markers, kmsg.WriteTxnMarkersRequestMarker{
				ProducerID: m.Producer.ID, ProducerEpoch: m.Producer.Epoch, Committed: m.Commit, CoordinatorEpoch: m.CoordinatorEpoch,
				TransactionVersion: int8(m.Version),
			})
			setDecidedAt(&req.Markers[len(req.Markers)-1].UnknownTags, m.DecidedAt)
		}
		entry := &req.Markers[len(req.Markers)-1]
		if n := len(entry.Topics); n == 0 || entry.Topics[n-1].Topic != m.at.Topic {
			entry.Topics = append(entry.Topics, kmsg.WriteTxnMarkersRequestMarkerTopic{Topic: m.at.Topic})
		}
		topic := &entry.Topics[len(entry.Topics)-1]
		topic.Partitions = append(topic.Partitions, m.at.Partition)
		if m.Version < 2 {
			appendToken(&topic.UnknownTags, m.Token)
		}
	}
	return req
}
