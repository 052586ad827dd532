package quorum

import (
	"cmp"
	"context"
	"fmt"

	"github.com/hashicorp/raft"
)

// Bootstrap after an import from Kafka.
//
// Each initial voter has its own copy of Kafka's metadata log, and some copies may lag. The most recent copy contains
// every committed record, so the cluster must bootstrap from it. Before bootstrapping, a leader requests the log end of
// every voter, and transfers the leadership to a voter that is ahead. No metadata is transferred or stored for this, so
// it tolerates crashes.

// KafkaEnd is the last leader epoch and the end offset of a copy of Kafka's metadata log.
type KafkaEnd struct {
	Epoch  int32
	Offset int64
}

func (e KafkaEnd) after(other KafkaEnd) bool {
	return cmp.Or(cmp.Compare(e.Epoch, other.Epoch), cmp.Compare(e.Offset, other.Offset)) > 0
}

// mayLead is called by a new leader that has applied its log. It reports whether this node may become the active
// controller. After an import, it blocks until this node is known to have the most recent copy, or has lost the term.
func (f *bootstrapper) mayLead(term uint64) bool {
	q, r := f.q, f.q.raft.Load()
	if q.options.Imported == nil || q.fsm.image.Load().ClusterID() != "" {
		return true
	}
	for q.transport.leadsIn(term) {
		newest, err := f.newestVoter()
		if err == nil && newest.ID == q.id {
			return true
		}
		if err == nil {
			q.options.Logger.Info("another node has newer Kafka metadata and will bootstrap the cluster", "node", newest.ID)
			err = r.LeadershipTransferToServer(newest.ID, newest.Address).Error()
		}
		q.stream.reportRetry("quorum_bootstrap", err, "help", "waiting for all voters to report their Kafka metadata offsets before bootstrapping")
		if q.sleep(context.Background(), probeInterval) != nil {
			break
		}
	}
	return false
}

// newestVoter returns the voter with the most recent copy of Kafka's metadata, or this node if none is ahead of it.
// Every voter must respond.
func (f *bootstrapper) newestVoter() (raft.Server, error) {
	q := f.q
	newest, end := raft.Server{ID: q.id}, *q.options.Imported
	members := q.raft.Load().GetConfiguration()
	if err := members.Error(); err != nil {
		return newest, err
	}
	for _, s := range members.Configuration().Servers {
		if s.Suffrage != raft.Voter || s.ID == q.id {
			continue
		}
		c, resp, err := q.stream.dialPeer(string(s.Address), string(s.ID), purposeProbe, bootstrapProbeTimeout)
		if err != nil {
			return newest, fmt.Errorf("no response from %s: %w", s.Address, err)
		}
		_ = c.Close()
		if other := resp.Info.bootstrap; other.kafkaEnd.after(end) {
			newest, end = s, other.kafkaEnd
		}
	}
	return newest, nil
}
