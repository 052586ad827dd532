package courier

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/peer"
	"github.com/streambus/streambus/txns"
)

// marker is a marker for a partition that another node leads.
type marker struct {
	txns.Marker
	at   machine.Place
	done func(error)
}

// producerAt identifies a marker in an answer.
type producerAt struct {
	producer int64
	at       machine.Place
}

func (m marker) key() producerAt { return producerAt{m.Producer.ID, m.at} }

// fewMarkers are written to the log one by one. More of them are left to its writer, which gathers them.
const fewMarkers = 3

// Deliver implements shard.Courier: it has each marker (txns.Marker) written by the node that leads the marker's partition.
func (c *Courier) Deliver(sends []machine.Send, inline bool, done func(i int, answer any, err error)) {
	image := c.Image()
	var here []int
	others := map[int32][]marker{}
	for i, send := range sends {
		node, exists, err := leaderOf(image, send.To)
		switch {
		case !exists:
			done(i, nil, txns.ErrNoPartition)
		case err != nil:
			done(i, nil, err)
		case node == c.NodeID:
			here = append(here, i)
		default:
			others[node] = append(others[node], marker{send.Message.(txns.Marker), send.To, func(err error) { done(i, nil, err) }})
		}
	}
	for _, node := range slices.Sorted(maps.Keys(others)) {
		c.markers.add(node, others[node], c.sendMarkers)
	}
	write := func() {
		for _, i := range here {
			c.writeMarker(sends[i].To, sends[i].Message.(txns.Marker), len(here) <= fewMarkers, func(err error) { done(i, nil, err) })
		}
	}
	switch {
	case len(here) == 0:
	case inline:
		write()
	default:
		go write()
	}
}

// sendMarkers asks another node to write markers, and waits for the answer.
func (c *Courier) sendMarkers(node int32, markers []marker) {
	watch := c.watch(func() bool {
		image := c.Image()
		return slices.ContainsFunc(markers, func(m marker) bool {
			leader, exists, err := leaderOf(image, m.at)
			return exists && err == nil && leader == node
		})
	})
	defer watch.stop()
	resp, err := c.Peers.Do(watch.ctx, node, peer.MarkersLane, markersRequest(markers))
	if err != nil {
		for _, m := range markers {
			m.done(err)
		}
		return
	}
	codes := map[producerAt]int16{}
	for _, m := range resp.(*kmsg.WriteTxnMarkersResponse).Markers {
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				codes[producerAt{m.ProducerID, machine.Place{Topic: t.Topic, Partition: p.Partition}}] = p.ErrorCode
			}
		}
	}
	for _, m := range markers {
		code, ok := codes[m.key()]
		switch {
		case !ok:
			m.done(fmt.Errorf("node %d returned no result for the marker in %s-%d", node, m.at.Topic, m.at.Partition))
		case code != 0:
			m.done(kafkaproto.ErrorForCode(code))
		default:
			m.done(nil)
		}
	}
}

// markersRequest is the request for markers. Successive ones of a transaction share an entry.
func markersRequest(markers []marker) *kmsg.WriteTxnMarkersRequest {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	for i, m := range markers {
		if i == 0 || m.Marker != markers[i-1].Marker {
			req.Markers = append(req.Markers, kmsg.WriteTxnMarkersRequestMarker{
				ProducerID: m.Producer.ID, ProducerEpoch: m.Producer.Epoch, Committed: m.Commit, CoordinatorEpoch: m.CoordinatorEpoch,
				TransactionVersion: int8(m.Version),
			})
		}
		entry := &req.Markers[len(req.Markers)-1]
		if n := len(entry.Topics); n == 0 || entry.Topics[n-1].Topic != m.at.Topic {
			entry.Topics = append(entry.Topics, kmsg.WriteTxnMarkersRequestMarkerTopic{Topic: m.at.Topic})
		}
		topic := &entry.Topics[len(entry.Topics)-1]
		topic.Partitions = append(topic.Partitions, m.at.Partition)
	}
	return req
}
