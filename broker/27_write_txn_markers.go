package broker

// WriteTxnMarkers (key 27): writes commit or abort markers to partitions that this broker leads (KIP-98)
//
// Versions: 1-2. From 2 on, a marker includes its transaction version (KIP-1228).
//
// Behaviour:
//   - Transaction coordinators send it, as do admin clients that abort a hanging transaction.
//   - The response is sent when all markers are committed. Each partition has its own error.
//   - Markers for __consumer_offsets go through the group coordinator, and the response waits until it has applied
//     them.
//   - Under transaction version 1, a coordinator's marker has a token in a tagged field, so that a delayed one cannot end the
//     producer's next transaction. With the wrong token it gets CONCURRENT_TRANSACTIONS (partition/marker_tokens.go).

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func handleWriteTxnMarkers(s *Server, r *request) {
	if err := r.authorizeEither(alterCluster, clusterAction, clusterResource); err != nil {
		r.fail(err)
		return
	}
	r.audit.administrative = !fromBroker(r)
	s.courier.WriteMarkers(r.req.(*kmsg.WriteTxnMarkersRequest), func(resp *kmsg.WriteTxnMarkersResponse) { r.reply(resp) })
}
