package broker

import (
	"maps"
	"time"

	"github.com/streambus/streambus/broker/internal/fairshare"
	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security/nodes"
)

// stateLimit limits the memory of a principal's groups or transactional ids on this broker.
type stateLimit struct {
	kind     string
	required permission // required on the group or transactional id
	ledger   fairshare.Ledger
}

const (
	// newMemberCost is generous, because a small subscription can get a large assignment. An estimate only triggers a measurement.
	newMemberCost = 32 << 10
	// newProducerCost is the state of a producer id in one partition.
	newProducerCost = 400
	// plainHeartbeatBytes is the size up to which the heartbeat of an existing member is never rejected.
	plainHeartbeatBytes = 512
	// measureTimeout bounds the wait for coordinators, whose responses wait for replication.
	measureTimeout = 5 * time.Second
)

func (m *memoryPools) initStateLimits(s *Server, limit int64) {
	m.groups = stateLimit{"groups", readGroup, fairshare.Ledger{Limit: limit, Measure: func() (map[string]int64, bool) {
		return s.measureState(s.groups, groups.Usage{})
	}}}
	m.transactions = stateLimit{"transactional ids", writeTransactionalID, fairshare.Ledger{Limit: limit, Measure: func() (map[string]int64, bool) {
		return s.measureState(s.txns, txns.Usage{})
	}}}
	m.producers.Limit = limit
	m.producers.Measure = func() (bytes int64) {
		for _, d := range s.partitions.Dirs() {
			if d.Failed() == nil {
				bytes += d.Engine.Stats().ProducerBytes
			}
		}
		m.producerPeak.Add(s.env.Clock.Now(), bytes)
		return bytes
	}
}

func (s *Server) measureState(coordinators Coordinators, input any) (map[string]int64, bool) {
	if coordinators == nil {
		return nil, true
	}
	results := make(chan []any, 1)
	coordinators.Each(input, func(values []any, err error) {
		if err == nil {
			results <- values
		}
		close(results)
	})
	timeout := s.env.Clock.NewTimer(measureTimeout)
	defer timeout.Stop()
	select {
	case values, ok := <-results:
		sizes := map[string]int64{}
		for _, v := range values {
			maps.Copy(sizes, v.(map[string]int64))
		}
		return sizes, ok
	case <-timeout.C():
	case <-s.ctx.Done():
	}
	return nil, false
}

// admit authorizes a request that can add state to a group or transactional id, and checks the limit. It may block.
func (l *stateLimit) admit(r *request, name string, newMember bool) error {
	if err := r.authorize(l.required, name); err != nil || r.principal.Type == nodes.PrincipalType {
		return err
	}
	growth := fairshare.Growth{Principal: *r.principal, Name: name, Bytes: copies * int64(r.bytesIn), NewMember: newMember}
	if newMember {
		growth.Bytes += newMemberCost
	}
	if l.ledger.Admit(r.received, growth) {
		return nil
	}
	if s := r.conn.s; s.logLimiter.mayLog(l.kind+r.principal.Name, r.received) {
		s.log.Warn("coordinator memory limit reached", "kind", l.kind, "principal", r.principal.String(), "limit_bytes", l.ledger.Limit,
			"fix", "raise node.memory.bytes, or delete unused groups")
	}
	return kafkaproto.ErrPolicyViolation.With("%s have reached their memory limit on this broker; see node.memory.bytes", l.kind)
}

// admitHeartbeat is admit for the heartbeats of consumer, share and streams groups. A member can always leave.
func (l *stateLimit) admitHeartbeat(r *request, group string, epoch int32) error {
	if epoch < 0 || epoch > 0 && r.bytesIn <= plainHeartbeatBytes {
		return r.authorize(l.required, group)
	}
	return l.admit(r, group, epoch == 0)
}

var errProducerLimit = kafkaproto.ErrPolicyViolation.With("producer ids have reached their memory limit on this broker; " +
	"see producer.id.expiration.ms and node.memory.bytes")

// producerAdmission returns partition.AppendRequest.AdmitProducer for one partition's records. It is nil below the limit.
func (m *memoryPools) producerAdmission(r *request, records []byte) func() error {
	var cost int64
	for len(records) > 0 { // several batches before version 3
		b, rest, err := kafkaproto.NextBatch(records)
		if err != nil {
			break // the partition reports it
		}
		if records = rest; b.ProducerID() >= 0 {
			cost += newProducerCost
		}
	}
	if cost == 0 || !m.producers.Reached(r.received, cost) || r.principal.Type == nodes.PrincipalType {
		return nil
	}
	return func() error {
		if m.producers.Admit(*r.principal, newProducerCost) {
			return nil
		}
		if s := r.conn.s; s.logLimiter.mayLog("producer ids"+r.principal.Name, r.received) {
			s.log.Warn("producer id memory limit reached", "principal", r.principal.String(), "limit_bytes", m.producers.Limit,
				"fix", "reuse producers, lower producer.id.expiration.ms, or raise node.memory.bytes")
		}
		return errProducerLimit
	}
}
