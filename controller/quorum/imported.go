package quorum

import (
	"cmp"
	"context"
	"fmt"

	"github.com/hashicorp/raft"
)

// After an import, each initial voter has its own copy of Kafka's metadata log, and some may lag. The most recent copy contains every
// committed record, so the cluster must bootstrap from it. Before bootstrapping, a leader asks all voters for their log ends and transfers
// leadership to any voter that is ahead. No metadata is transferred or stored for this, so it tolerates crashes.

// KafkaEnd is where a copy of Kafka's metadata log ends.
type KafkaEnd struct {
	Epoch  int32
	Offset int64
}

func (e KafkaEnd) after(other KafkaEnd) bool {
	return cmp.Or(cmp.Compare(e.Epoch, other.Epoch), cmp.Compare(e.Offset, other.Offset)) > 0
}

// mayLead is called by a new leader that has applied its log. It returns true when this node may decide, and false if it has lost the term.
func (f *founding) mayLead(term uint64) bool {
	q, r := f.q, f.q.raft.Load()
	if q.options.Imported == nil || q.fsm.image.Load().ClusterID() != "" {
		return true
	}
	for r.State() == raft.Leader && r.CurrentTerm() == term {
		newest, err := f.newestVoter()
		if err == nil && newest.ID == q.id {
			return true
		}
		if err == nil {
			q.options.Logger.Info("another node has newer Kafka metadata and will bootstrap the cluster", "node", newest.ID)
			err = r.LeadershipTransferToServer(newest.ID, newest.Address).Error()
		}
		q.stream.retrying("quorum_bootstrap", err, "help", "waiting for all voters to report their Kafka metadata offsets before bootstrapping")
		if q.sleep(context.Background(), probeInterval) != nil {
			break
		}
	}
	return false
}

// newestVoter returns the voter whose metadata ends last, or this node if none is ahead of it.
func (f *founding) newestVoter() (raft.Server, error) {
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
		c, answer, err := q.stream.call(string(s.Address), string(s.ID), purposeProbe, foundingProbeTimeout)
		if err != nil {
			return newest, fmt.Errorf("no response from %s: %w", s.Address, err)
		}
		_ = c.Close()
		if other := answer.Info.founding; other.kafkaEnd.after(end) {
			newest, end = s, other.kafkaEnd
		}
	}
	return newest, nil
}
